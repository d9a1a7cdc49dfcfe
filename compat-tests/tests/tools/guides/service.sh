# shellcheck shell=bash
# What the guides for operators start from: a standalone server that runs as the packages run it.

systemctl() {
    case "$*" in
    "start oxkeeper")
        setpriv --reuid zookeeper --regid zookeeper --clear-groups \
            oxkeeper /etc/zookeeper/conf/zoo.cfg >>/test/server.log 2>&1 &
        service=$!
        until oxkeeper 4lw srvr localhost:2181 2>&1 | grep Mode: >/dev/null; do
            kill -0 "$service"
            sleep 0.05
        done
        ;;
    "stop oxkeeper")
        kill "$service"
        wait "$service" || true
        ;;
    *) return 1 ;;
    esac
}

mkdir -p /etc/zookeeper/conf /var/lib/zookeeper /backup
chown zookeeper:zookeeper /var/lib/zookeeper
printf '%s\n' dataDir=/var/lib/zookeeper clientPort=2181 >/etc/zookeeper/conf/zoo.cfg
systemctl start oxkeeper

# This session takes 40 transactions and opening the next takes one, so that the next write has the
# zxid 0x2a, which the guides use.
{
    printf 'create %s\n' /app /app/config /app/workers
    printf 'set /app/config version-%s\n' {1..35}
    echo quit
} | oxkeeper cli
