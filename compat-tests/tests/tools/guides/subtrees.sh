# shellcheck shell=bash
# What the subtree guide starts from: the servers zk1 and new1, which the command $server starts,
# and an open application on the first.

number=1
for host in zk1 new1; do
    number=$((number + 1))
    echo "127.0.0.$number $host" >>/etc/hosts
    printf '%s\n' "dataDir=/var/lib/$host" clientPort=2181 "clientPortAddress=$host" \
        admin.enableServer=false preAllocSize=1024 >"$host.cfg"
    ${server:?} "$host.cfg" >>/test/server.log 2>&1 &
done
for host in zk1 new1; do
    until oxkeeper 4lw srvr "$host:2181" 2>&1 | grep Mode: >/dev/null; do sleep 0.1; done
done

printf '%s\n' 'create /app' 'create /app/config retries=3' 'create /app/jobs' \
    'create /app/jobs/done-1' 'create /app/jobs/running' 'setquota -n 1000 /app' |
    oxkeeper cli -server zk1:2181
