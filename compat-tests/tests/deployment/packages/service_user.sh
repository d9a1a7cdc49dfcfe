# shellcheck shell=bash disable=SC2016
# Installs the package's scripts, and defines the scenarios of service_user.rs, which runs them in a disposable root.

CONF=/etc/zookeeper/conf
BIN=/usr/share/zookeeper/bin
REPORT='echo "read by $(id -un)"'

as_service() {
    setpriv --reuid zookeeper --regid zookeeper --clear-groups "$@"
}

fails() {
    if "$@"; then return 1; fi
}

configure() {
    sh packaging/deb/oxkeeper/postinst configure "$@"
}

expect_reader() {
    test "$("$BIN/zkCli.sh" --config "$CONF" 'a  b' 2>errors)" = "read by $1"$'\norg.apache.zookeeper.ZooKeeperMain a  b'
    [ "$1" = root ] || grep 'continuing as that user' errors
}

expect_secret_unchanged() {
    test "$(stat -c '%U:%G %a' /etc/secret) $(cat /etc/secret)" = 'root:root 600 secret'
}

first_installation() {
    for name in environment java.env zookeeper-env.sh; do
        fails as_service touch "$CONF/$name"
        fails as_service rm -f "$CONF/$name"
    done
    # As in a reconfiguration.
    as_service cp "$CONF/zoo.cfg" "$CONF/zoo.cfg.tmp"
    as_service mv "$CONF/zoo.cfg.tmp" "$CONF/zoo.cfg"

    echo "$REPORT" >"$CONF/java.env"
    expect_reader root

    : >"$CONF/java.env"
    sh packaging/deb/oxkeeper/postrm purge
    test ! -e /etc/zookeeper
}

upgrade_keeps_files_and_links() {
    rm "$CONF"/*
    echo "$REPORT" | as_service tee "$CONF/java.env"
    as_service ln -s /etc/secret "$CONF/zookeeper-env.sh"
    as_service ln -s /etc/secret "$CONF/zoo.cfg"
    configure 0.4.0
    test "$(stat -c '%U %s' "$CONF/environment")" = 'root 0'
    expect_reader zookeeper

    ln -f /etc/secret "$CONF/environment"
    update-alternatives --remove-all zookeeper-conf
    rm /var/log/alternatives.log
    configure 0.4.0
    expect_secret_unchanged
    /usr/share/oxkeeper/before-start --copy-settings
    test "$(ls /run/oxkeeper)" = java.env
}

indirect_control() {
    mkdir -p /etc/site/conf
    echo "$REPORT" >/etc/site/conf/env
    ln -sf ../../site/conf/env "$CONF/java.env"
    expect_reader root

    chown zookeeper /etc/site
    expect_reader zookeeper
    test -z "$(bash -c ". $BIN/zkEnv.sh")"

    chown root /etc/site
    chgrp zookeeper /etc/site/conf/env
    chmod g+w /etc/site/conf/env
    expect_reader zookeeper

    mkdir -p /etc/systemd/system/oxkeeper.service.d
    printf '[Service]\nUser=nobody\n' >/etc/systemd/system/oxkeeper.service.d/override.conf
    expect_reader nobody
}

existing_directory() {
    install -D -m 644 -t /etc/site "$CONF/zoo.cfg"
    ln -sfnT /etc/site "$CONF"
    # The last owner becomes the service user only after the installation.
    for owner in root zookeeper nobody; do
        chown "$owner" /etc/site
        configure 0.4.0
        test "$(ls /etc/site)" = zoo.cfg
    done

    chown root:zookeeper /etc/site
    chmod 1775 /etc/site
    configure 0.4.0
    test "$(stat -c '%U %s' "$CONF/java.env")" = 'root 0'
}

unreadable_settings() {
    chown zookeeper "$CONF/java.env"
    echo JAVA_OPTS=-Dzookeeper.sessionRequireClientSASLAuth=true >/etc/default/oxkeeper
    chmod 600 /etc/default/oxkeeper
    export OXKEEPER=/bin/true
    for action in start-foreground restart; do
        fails "$BIN/zkServer.sh" --config "$CONF" "$action" 2>errors
        grep 'not starting: .* cannot read /etc/default/oxkeeper' errors
    done
    "$BIN/zkServer.sh" stop 2>&1 | grep 'Stopping zookeeper'

    chmod 644 /etc/default/oxkeeper
    "$BIN/zkServer.sh" start-foreground

    mkdir -m 700 /etc/private
    mv /etc/default/oxkeeper /etc/private
    ln -s /etc/private/oxkeeper /etc/default/oxkeeper
    fails "$BIN/zkServer.sh" start-foreground 2>errors
    grep 'not starting: .* cannot read /etc/default/oxkeeper' errors
}

pid_and_log_files() {
    export OXKEEPER=/bin/true ZOOPIDFILE=/var/lib/zookeeper/pid USER=root
    for file in "$ZOOPIDFILE" /var/log/zookeeper/zookeeper{.log,"-root-server-$HOSTNAME.out"}; do
        as_service ln -s /etc/secret "$file"
        "$BIN/zkServer.sh" start 2>&1 | grep 'not starting as root'
        rm "$file"
    done
    expect_secret_unchanged

    echo $$ | as_service tee "$ZOOPIDFILE"
    OXKEEPER="$BINARY" "$BIN/zkServer.sh" stop 2>&1 | grep 'no signal was sent'
}

mount -t proc proc /proc
ln -s /proc/self/fd /dev/fd
mkdir -p /var/lib/dpkg/{info,updates,alternatives}
chmod 755 /var/log
rm -rf /etc/zookeeper /etc/alternatives/zookeeper-conf /etc/default/zookeeper /var/lib/zookeeper "$BIN"
install -D -t "$BIN" packaging/bin/*
install -t "$BIN" packaging/deb/zkEnv.sh
install -D -t /usr/share/oxkeeper packaging/systemd/*
install -D -m 644 packaging/conf/zoo_sample.cfg /usr/share/oxkeeper/conf/zoo.cfg
install -m 644 packaging/deb/environment /usr/share/oxkeeper/conf
# The real search would find the servers of other tests.
ln -sf /bin/true /usr/share/oxkeeper/find-zookeeper
export OXKEEPER=/bin/echo
(umask 077 && echo secret >/etc/secret)
configure
