# `cargo xtask dist` fills in the words between @ signs. The source tarball has the result, and
# `rpmbuild -tb oxkeeper-VERSION.tar.xz` builds it. `cargo xtask dist rpm` sets XTASK and
# XTASK_FLAGS to programs that it has built.

%bcond_without capi

# The installer strips, with the tool of the right processor.
%global debug_package %{nil}
%global __strip /bin/true
%global _build_id_links none
# Rust's linker cannot read the objects that gcc writes for link-time optimisation.
%global _lto_cflags %{nil}

%global xtask CARGO_NET_OFFLINE=true CARGO_PROFILE_DEV_OPT_LEVEL=0 ${XTASK:-cargo xtask}
%global arguments program man service manual %{?with_capi:c-library} $XTASK_FLAGS
%ifarch x86_64 aarch64
%global arguments %{arguments} --target %{_target_cpu}
%endif

Name: oxkeeper
Version: @VERSION@
Release: 1%{?dist}
Summary: Drop-in replacement for Apache ZooKeeper
License: @PROGRAM_LICENCES@
Source0: oxkeeper-%{version}.tar.xz
BuildRequires: binutils
BuildRequires: cargo >= 1.100
BuildRequires: gcc
BuildRequires: gzip
BuildRequires: pkgconfig
BuildRequires: rust >= 1.100
Requires: bash, coreutils, findutils, grep, sed, util-linux
Requires(pre): shadow-utils
Provides: zookeeper = @ZOOKEEPER@
Provides: zookeeper-server = @ZOOKEEPER@
Conflicts: zookeeper
Conflicts: zookeeper-server

%description
Oxkeeper is a coordination service that is compatible with the protocols, data
files and scripts of Apache ZooKeeper. A single binary contains the server,
the CLI and the tools.

# The main package has the same files instead of requiring this one, so that it installs from a single file.
%package bin
Summary: Oxkeeper without a service, for hosts that keep a ZooKeeper package

%description bin
The oxkeeper binary, and a JAVA_HOME directory with which the scripts of a
cluster manager start it in place of ZooKeeper.

%if %{with capi}
%package libs
Summary: Drop-in replacement for the ZooKeeper C client
License: @LIBRARY_LICENCES@
Provides: libzookeeper = @ZOOKEEPER@
Conflicts: libzookeeper
Conflicts: zookeeper-native

%description libs
The libraries libzookeeper_mt.so.2 and libzookeeper_st.so.2. Programs that were
linked with the originals of ZooKeeper 3.5 or later run on them without
recompiling. Programs built with 3.4 may need changes or a rebuild.

%package devel
Summary: Development files for the C client of Oxkeeper
License: @LIBRARY_LICENCES@
Requires: %{name}-libs%{?_isa} = %{version}-%{release}
Provides: libzookeeper-devel = @ZOOKEEPER@
Conflicts: libzookeeper-devel

%description devel
Headers, static archives and the files for pkg-config and CMake, for programs
that are linked with libzookeeper_mt or libzookeeper_st.
%endif

%prep
%setup -q

%build
%{xtask} build %{arguments}

%install
%{xtask} install %{arguments} --strip --destdir "%{buildroot}" --prefix /usr --libdir %{_libdir}
cd "%{buildroot}"
mkdir -p etc/zookeeper var/lib/zookeeper var/log/zookeeper usr/share/licenses/oxkeeper
mv usr/share/oxkeeper/conf etc/zookeeper/conf_oxkeeper
# At each boot it would change the owner of directories that another server may be using.
rm -r usr/lib/tmpfiles.d
# Unlike documents, these are installed even where documents are switched off.
cp usr/share/doc/oxkeeper/LICENSE usr/share/doc/oxkeeper/NOTICES usr/share/licenses/oxkeeper
%if %{with capi}
cp -r usr/share/doc/liboxkeeper usr/share/licenses/oxkeeper-devel
mv usr/share/doc/liboxkeeper usr/share/licenses/oxkeeper-libs
mkdir usr/share/doc/oxkeeper-devel
cp -r usr/share/doc/oxkeeper/examples usr/share/doc/oxkeeper-devel
%endif

%pre
getent group zookeeper >/dev/null || groupadd -r zookeeper || :
getent passwd zookeeper >/dev/null || useradd -r -g zookeeper -d /var/lib/zookeeper -s /sbin/nologin -c ZooKeeper zookeeper || :

%post
# The empty environment files are not in the package, since rpm would adopt or replace existing ones.
/usr/share/oxkeeper/prepare-settings || :

# This runs last: the version or the ZooKeeper package that is being replaced is removed after %%post.
%posttrans
for directory in /var/lib/zookeeper /var/log/zookeeper; do
  mkdir -p "$directory" || continue
  # A directory with another owner or with files may belong to a server that runs as another user.
  if [ "$(stat -L -c %%u "$directory")" = 0 ] && /usr/share/oxkeeper/service-user is-safe "$directory" &&
    [ -z "$(find "$directory/" -mindepth 1 -maxdepth 1 ! -name lost+found ! -name myid -print -quit)" ]; then
    chown zookeeper:zookeeper "$directory" || continue
    # Other users may read myid. The server closes version-2.
    [ "$directory" = /var/lib/zookeeper ] || chmod 750 "$directory" || :
  fi
done
if [ ! -e /etc/zookeeper/conf ] && [ ! -L /etc/zookeeper/conf ]; then
  # The sample is a standalone server, which must not take the place of an existing one.
  obstacle="$(/usr/share/oxkeeper/find-zookeeper /etc/zookeeper/conf)" || obstacle="the search for another ZooKeeper server failed"
  if [ -z "$obstacle" ]; then
    ln -s conf_oxkeeper /etc/zookeeper/conf || :
  else
    printf 'oxkeeper: no configuration was selected: %%s\n' "$obstacle"
    echo "oxkeeper: to select one: ln -sfnT DIRECTORY /etc/zookeeper/conf"
    echo "oxkeeper: see \"Move from a tarball\" in migrate-packages.md under /usr/share/doc/oxkeeper"
  fi
fi
# systemctl refuses to enable an alias in /etc. The link is not a file of the package, since rpm would overwrite an
# administrator's unit with it. It would also hide an init script.
[ -x /etc/init.d/zookeeper ] || [ -e /etc/systemd/system/zookeeper.service ] ||
  ln -s -T oxkeeper.service /usr/lib/systemd/system/zookeeper.service 2>/dev/null || :
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload >/dev/null 2>&1 || :
  # It reloads or restarts a server that runs, and leaves a stopped one alone.
  /usr/share/oxkeeper/after-upgrade || :
fi

%preun
if [ "$1" = 0 ]; then
  if [ ! -e /etc/systemd/system/oxkeeper-backup.timer ] && systemctl --quiet is-enabled oxkeeper-backup.timer 2>/dev/null; then
    echo "oxkeeper: disabling the backup timer; after a new installation, run: systemctl enable --now oxkeeper-backup.timer"
  fi
  # The administrator's own backup units have the same names, and can outlive this package.
  for unit in oxkeeper-backup.timer oxkeeper-backup.service; do
    [ ! -e "/etc/systemd/system/$unit" ] || continue
    systemctl --no-reload disable "$unit" >/dev/null 2>&1 || :
    [ ! -d /run/systemd/system ] || systemctl stop "$unit" >/dev/null 2>&1 || :
  done
  systemctl --no-reload disable oxkeeper.service >/dev/null 2>&1 || :
  [ ! -d /run/systemd/system ] || systemctl stop oxkeeper.service >/dev/null 2>&1 || :
  # rpm removes these paths if they are links to other disks.
  for directory in /var/lib/zookeeper /var/log/zookeeper; do
    [ ! -L "$directory" ] || cp -a -T "$directory" "$directory.oxkeeper-link" || :
  done
fi

%postun
for directory in /var/lib/zookeeper /var/log/zookeeper; do
  [ ! -L "$directory.oxkeeper-link" ] || mv -T "$directory.oxkeeper-link" "$directory" || :
done
# Also on an upgrade: the next version may be an older one, which would never remove the link.
if [ "$(readlink /usr/lib/systemd/system/zookeeper.service)" = oxkeeper.service ]; then
  rm -f /usr/lib/systemd/system/zookeeper.service
fi
if [ "$1" = 0 ] && [ "$(readlink /etc/zookeeper/conf 2>/dev/null)" = conf_oxkeeper ]; then
  rm -f /etc/zookeeper/conf
fi
# The placeholders of prepare-settings protect a directory that stays.
own=/etc/zookeeper/conf_oxkeeper
if [ "$1" = 0 ] && [ -d "$own" ] && [ ! -L "$own" ] && [ -z "$(find "$own" -mindepth 1 ! \( -type f -empty -uid 0 \) -print -quit)" ]; then
  rm -f "$own/zookeeper-env.sh" "$own/java.env"
  rmdir "$own" /etc/zookeeper 2>/dev/null || :
fi
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload >/dev/null 2>&1 || :
fi

%files bin
%license /usr/share/licenses/oxkeeper
/usr/bin/oxkeeper
/usr/lib/oxkeeper
/usr/share/man/man1/*
/usr/share/man/man5/*

%files
%license /usr/share/licenses/oxkeeper
/usr/bin/oxkeeper
/usr/lib/oxkeeper
/usr/lib/systemd/system/oxkeeper.service
/usr/lib/systemd/system/oxkeeper-backup.service
/usr/lib/systemd/system/oxkeeper-backup.timer
/usr/lib/sysusers.d/oxkeeper.conf
/usr/share/oxkeeper
/usr/share/zookeeper
/usr/share/man/man1/*
/usr/share/man/man5/*
/usr/share/bash-completion/completions/oxkeeper
/usr/share/zsh/site-functions/_oxkeeper
/usr/share/fish/vendor_completions.d/oxkeeper.fish
/usr/share/doc/oxkeeper
%dir /etc/zookeeper
# The server writes reconfigurations beside zoo.cfg. With the sticky bit it can replace no file of root.
%dir %attr(1775,root,zookeeper) /etc/zookeeper/conf_oxkeeper
%config(noreplace) %attr(0644,zookeeper,zookeeper) /etc/zookeeper/conf_oxkeeper/zoo.cfg
%config(noreplace) /etc/zookeeper/conf_oxkeeper/environment
# rpm would reset the owner of an existing directory at each installation, so %%posttrans creates these.
%ghost %dir %attr(0755,zookeeper,zookeeper) /var/lib/zookeeper
%ghost %dir %attr(0750,zookeeper,zookeeper) /var/log/zookeeper

%if %{with capi}
%post libs -p /sbin/ldconfig
%postun libs -p /sbin/ldconfig

%files libs
%license /usr/share/licenses/oxkeeper-libs
%{_libdir}/libzookeeper_*.so.*

%files devel
%license /usr/share/licenses/oxkeeper-devel
/usr/include/zookeeper
/usr/share/doc/oxkeeper-devel
%{_libdir}/cmake/zookeeper
%{_libdir}/libzookeeper_*.a
%{_libdir}/libzookeeper_*.so
%{_libdir}/pkgconfig/libzookeeper_*.pc
%endif

%changelog
* @DATE@ The Oxkeeper project <oxkeeper@example.org> - @VERSION@-1
- CHANGELOG.md lists the changes.
