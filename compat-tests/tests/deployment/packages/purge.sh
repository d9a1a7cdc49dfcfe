# shellcheck shell=bash
# Sets up a member that was installed from Debian's packages, and defines the steps of purge.rs,
# which runs it in a disposable root. new.deb has our maintainer scripts.

CONF=/etc/zookeeper/conf
SAMPLE=/etc/zookeeper/conf_example

# Usage: build DIRECTORY PACKAGE VERSION [FIELD...]
build() {
    printf '%s\n' "Package: $2" "Version: $3" "${@:4}" \
        'Architecture: all' 'Maintainer: test' 'Description: test' >"$1/DEBIAN/control"
    chmod -R 755 "$1/DEBIAN"
    dpkg-deb -Znone -b "$1"
}

state() {
    readlink -e "$CONF"
    id zookeeper
    for file in "$CONF"/{zoo.cfg,environment} /etc/default/zookeeper /var/lib/zookeeper/{myid,log.1}; do
        stat -L -c '%n %U %a' "$file"
        cat "$file"
    done
}

remove() {
    dpkg --remove zookeeperd zookeeper
}

purge() {
    dpkg --purge zookeeperd zookeeper
}

roll_back() {
    dpkg --remove oxkeeper
    dpkg "$@" -i zookeeper.deb zookeeperd.deb
    test -z "$(dpkg-divert --list)"
}

mkdir -p /var/lib/dpkg/{info,updates,alternatives} {zookeeper,zookeeperd,new}/DEBIAN \
    zookeeper/{etc,var/{lib,log}/zookeeper} zookeeperd/etc/default new/usr/share/oxkeeper
mv /etc/zookeeper zookeeper/etc
rm -rf "zookeeper$CONF" /etc/alternatives/zookeeper-conf /etc/default/zookeeper /var/lib/zookeeper
ln -s "$CONF/myid" zookeeper/var/lib/zookeeper
for name in conffiles postinst prerm postrm; do
    cp "zookeeper.$name" "zookeeper/DEBIAN/$name"
done
build zookeeper zookeeper 3.8.0
touch zookeeperd/etc/default/zookeeper
echo /etc/default/zookeeper >zookeeperd/DEBIAN/conffiles
build zookeeperd zookeeperd 3.8.0

cp packaging/deb/oxkeeper/* new/DEBIAN
cp packaging/systemd/{prepare-settings,service-user} new/usr/share/oxkeeper
# The real search would find the servers of other tests.
ln -s /bin/true new/usr/share/oxkeeper/find-zookeeper
build new oxkeeper 1.0.0-1 {Conflicts,Replaces}': zookeeper, zookeeperd'

dpkg -i zookeeper.deb zookeeperd.deb
echo server.2=zk2:2888:3888 >>"$SAMPLE/zoo.cfg"
echo 2 >"$SAMPLE/myid"
echo JAVA_OPTS=-Djute.maxbuffer=4000000 >/etc/default/zookeeper
echo data >/var/lib/zookeeper/log.1
