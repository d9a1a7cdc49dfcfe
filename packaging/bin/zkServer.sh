#!/usr/bin/env bash
# Starts, stops, reloads and looks at a server: `zkServer.sh start [zoo.cfg]`.
#
# Linked to from elsewhere it finds its neighbours only through ZOOBINDIR; call it by its path.

ZOOBIN="${BASH_SOURCE-$0}"
ZOOBIN="$(dirname "$ZOOBIN")"
ZOOBINDIR="$(cd "$ZOOBIN" && pwd)"

# zkEnv.sh takes this option out of the arguments, and `restart` has to pass it on.
config_option=()
if [ "$#" -gt 1 ] && [ "$1" = "--config" ]; then
  config_option=("$1" "$2")
fi

if [ -e "$ZOOBIN/../libexec/zkEnv.sh" ]; then
  . "$ZOOBINDIR/../libexec/zkEnv.sh"
else
  . "$ZOOBINDIR/zkEnv.sh"
fi

# The lines about JMX are what scripts know; there is no JMX here. (Metrics are served over HTTP.)
if [ -z "$JMXDISABLE" ] || [ "$JMXDISABLE" = "false" ]; then
  echo "ZooKeeper JMX enabled by default" >&2
  if [ -n "$JMXPORT" ]; then
    echo "ZooKeeper remote JMX Port set to $JMXPORT" >&2
    echo "ZooKeeper remote JMX authenticate set to ${JMXAUTH:-false}" >&2
    echo "ZooKeeper remote JMX ssl set to ${JMXSSL:-false}" >&2
    echo "ZooKeeper remote JMX log4j set to ${JMXLOG4J:-true}" >&2
    if [ -n "$JMXHOSTNAME" ]; then
      echo "ZooKeeper remote JMX Hostname set to $JMXHOSTNAME" >&2
    fi
    echo "oxkeeper: JMXPORT has no effect: JMX is not built in; use the JMX bridge, packaging/jmx/ZooKeeperJmx.java" >&2
  fi
else
  echo "JMX disabled by user request" >&2
fi

# The main class is an argument that the program knows; ps and print-cmd show it as people expect it.
ZOOMAIN="org.apache.zookeeper.server.quorum.QuorumPeerMain"
JVMFLAGS="$SERVER_JVMFLAGS $JVMFLAGS"
# Of files whose lines end as on Windows.
JVMFLAGS="${JVMFLAGS//$'\r'/}"
# They are passed on below; the program would read them from the environment a second time.
unset SERVER_JVMFLAGS
export -n JVMFLAGS
if declare -F split_flags >/dev/null; then
  # The packages' zkEnv.sh splits them as a unit of systemd does.
  split_flags "$JVMFLAGS"
else
  # At blanks, as the original does.
  flags=($JVMFLAGS)
fi

members_option=()
if [ "$1" = preflight ] && [ "$2" = --members ]; then
  members_option=("$2")
  set -- "$1" "${@:3}"
fi

# A bare name lies in the configuration directory, a path is taken as it is.
if [ -n "$2" ]; then
  ZOOCFG="$ZOOCFGDIR/$2"
  if [ "$(dirname "$ZOOCFG")" != "$ZOOCFGDIR" ]; then
    ZOOCFG="$2"
  fi
fi

echo "Using config: $ZOOCFG" >&2

# Ends a start that cannot succeed, with the output and the exit codes of the original: of the script, and of the server in the
# foreground. Other commands go on.
refuse_start() {
  case "$1" in
    start-foreground) exit 2 ;;
    start)
      echo "Starting zookeeper ... FAILED TO START"
      exit 1
      ;;
  esac
}

if [ ! -f "$ZOOCFG" ] && { [ "$1" = "start" ] || [ "$1" = "start-foreground" ]; }; then
  echo "$ZOOCFG does not exist: copy zoo_sample.cfg there and edit it, or specify another file" >&2
  refuse_start "$1"
fi

# Only the program reads zoo.cfg. This sets dataDir, dataLogDir, isStopping, clientPortAddress, clientPort, isSSL and
# clientPortReport, also if the program fails.
located="$("$OXKEEPER" locate -- "$ZOOCFG")" || refuse_start "$1"
eval "$located"

ZOO_DATADIR_AUTOCREATE=""
if [ -n "$ZOO_DATADIR_AUTOCREATE_DISABLE" ] && [ "$1" != stop ]; then
  if [ ! -d "$dataDir/version-2" ]; then
    echo "ZooKeeper data directory is missing at $dataDir fix the path or run initialize"
    exit 1
  fi
  if [ -n "$dataLogDir" ] && [ ! -d "$dataLogDir/version-2" ]; then
    echo "ZooKeeper txnlog directory is missing at $dataLogDir fix the path or run initialize"
    exit 1
  fi
  ZOO_DATADIR_AUTOCREATE="-Dzookeeper.datadir.autocreate=false"
fi

# Whether a process runs, and we may signal it. In a container, nobody may reap one that has exited.
is_alive() {
  kill -0 "$1" 2>/dev/null && ! grep -q -s '^State:[[:space:]]*Z' "/proc/$1/status"
}

if [ -n "$ZOOPIDFILE" ]; then
  mkdir -p "$(dirname "$ZOOPIDFILE")"
else
  ZOOPIDFILE="$dataDir/zookeeper_server.pid"
fi

[ -w "$ZOO_LOG_DIR" ] || mkdir -p "$ZOO_LOG_DIR"
ZOO_LOG_FILE="${ZOO_LOG_FILE:-zookeeper-$USER-server-$HOSTNAME.log}"
_ZOO_DAEMON_OUT="$ZOO_LOG_DIR/zookeeper-$USER-server-$HOSTNAME.out"

# Prints the level of the root logger in ZooKeeper's logging configuration. Fails unless it has the appender ROLLINGFILE.
rolling_file_level() {
  local level='(TRACE|DEBUG|INFO|WARN|ERROR)' text="" comment='^(.*)<!--(.*)$' root='<root.*<appender-ref[^>]*ROLLINGFILE.*</root>'
  [ ! -r "$ZOOCFGDIR/logback.xml" ] || text="$(<"$ZOOCFGDIR/logback.xml")"
  while [[ $text =~ $comment ]]; do
    text="${BASH_REMATCH[1]}${BASH_REMATCH[2]#*-->}"
  done
  if [[ $text =~ $root ]]; then
    text="${BASH_REMATCH[0]}"
  else
    text="$(grep -s -E '^[[:space:]]*(log4j\.rootLogger|zookeeper\.root\.logger)[[:space:]]*=.*ROLLINGFILE' "$ZOOCFGDIR/log4j.properties")" ||
      return 1
  fi
  [[ ${text^^} =~ $level ]] && echo "${BASH_REMATCH[1]}" || echo INFO
}

# Level and appenders, as Debian's service and the scripts up to 3.7 take them.
root_logger="$ZOO_LOG4J_PROP"
if [ -z "$root_logger" ] && root_logger="$(rolling_file_level)"; then
  root_logger+=,ROLLINGFILE
fi
# In the foreground, a terminal or systemd's journal reads the console. In the background it is the .out file, which nothing
# rotates; the reason for a failed start goes there in any case.
if [ -n "$root_logger" ] && [ "$1" = start-foreground ]; then
  root_logger+=,CONSOLE
fi
root_logger="${root_logger:+-Dzookeeper.root.logger=$root_logger}"

options=($ZOO_DATADIR_AUTOCREATE "-Dzookeeper.log.dir=$ZOO_LOG_DIR" "-Dzookeeper.log.file=$ZOO_LOG_FILE" ${root_logger:+"$root_logger"} "${flags[@]}")

# Every user can read a command line, and monitoring does. This sorts flags into the array `public`, and those that may have a
# password into the text `private`, quoted for a variable of the environment.
sort_flags() {
  local flag index is_private="" quote="'\"'\"'"
  local words='pass|pwd|secret|superdigest|credential|token'
  local in_name="^-[^=]*($words)|^-d[^=]*(pw|key)=" in_value="($words)[a-z]*=|://.*:.*@"
  public=() private=""
  for flag; do
    # Any other word continues the value before it.
    if [[ $flag == [-@]* ]]; then
      is_private=""
      shopt -s nocasematch
      [[ $flag == @* || $flag == -XX:* ]] || ! [[ $flag =~ $in_name || $flag =~ $in_value ]] || is_private=yes
      shopt -u nocasematch
    fi
    if [ -z "$is_private" ]; then
      public+=("$flag")
      continue
    fi
    private+="'${flag//\'/$quote}' "
    # The last definition wins, but the command line would override the environment.
    for index in "${!public[@]}"; do
      [[ $flag != -D* || ${public[index]} != "${flag%%=*}="* ]] || unset 'public[index]'
    done
  done
}

sort_flags "${options[@]}"
server=("$OXKEEPER" "${public[@]}" "$ZOOMAIN" "$ZOOCFG")
[ -z "$private" ] || export SERVER_JVMFLAGS="$private"

# Writes the PID file. In dataDir, root gives it to the owner of that directory, who could otherwise not replace it.
write_pid() {
  if [ "$EUID" = 0 ] && [ "$ZOOPIDFILE" = "$dataDir/zookeeper_server.pid" ] && rm -f "$ZOOPIDFILE" 2>/dev/null; then
    # With noclobber, the file is a new one, and not the target of a link.
    (set -C && { echo -n "$1" >&3 && { chown --reference="$dataDir/." /dev/fd/3 2>/dev/null || :; }; } 3>"$ZOOPIDFILE")
  else
    echo -n "$1" >"$ZOOPIDFILE"
  fi
}

# Whether a running process has this file as its output.
is_written_to() {
  for descriptor in /proc/[0-9]*/fd/1; do
    [ "$descriptor" -ef "$1" ] && return 0
  done
  return 1
}

# Sets the array `pids` to the processes of this configuration's server; it is empty if none runs. Fails if that cannot be told, with
# the reason in `doubt`.
find_server() {
  local output
  pids=() doubt=""
  # An empty file runs as a script that succeeds.
  if ! output="$("$OXKEEPER" locate --pid-file="$ZOOPIDFILE" -- "$ZOOCFG" 2>&1)" || [[ -z $located || $output == *[^0-9$'\n']* ]]; then
    doubt="cannot tell whether a server runs with $ZOOCFG: ${output:-$OXKEEPER printed nothing; the binary may be broken}"
    return 1
  fi
  read -r -a pids <<<"${output//$'\n'/ }"
}

# Whether a process is the foreground process of a systemd service, which may start it again. Its own ExecStop= may signal it.
is_supervised() {
  local parent
  parent="$(sed -n 's/^PPid:[[:space:]]*//p' "/proc/$1/status" 2>/dev/null)"
  [ "$(cat "$ZOOPIDFILE" 2>/dev/null)" != "$1" ] && grep -q -s -x systemd "/proc/$parent/comm" &&
    grep -q -s -z '^INVOCATION_ID=' "/proc/$1/environ" && ! grep -q -s -z -x "INVOCATION_ID=$INVOCATION_ID" "/proc/$1/environ"
}

# Whether `start` can write the server's output.
can_write_output() {
  [ -w "$_ZOO_DAEMON_OUT" ] || { [ ! -e "$_ZOO_DAEMON_OUT" ] && [ -w "$ZOO_LOG_DIR" ]; }
}

refuse_restart() {
  echo "Restarting zookeeper ... FAILED TO RESTART"
  printf '%s\n' "$1" "The new server would not start or lack the data, so the old one keeps running. To restart it anyway, run stop and then start." >&2
  exit 1
}

STOP_TIMEOUT=120

fail_to_stop() {
  echo FAILED TO STOP
  echo "$1" >&2
  exit 1
}

case $1 in
  start)
    echo -n "Starting zookeeper ... "
    # A new server waits for one that is shutting down. In case of doubt, it finds out itself whether its directory is in use.
    if find_server && [ "${#pids[@]}" != 0 ] && [ "$isStopping" != true ]; then
      echo "already running as process ${pids[0]}."
      exit 1
    fi
    # Servers with several configurations share this file. Each appends to it, and only the first one empties it.
    is_written_to "$_ZOO_DAEMON_OUT" || : >"$_ZOO_DAEMON_OUT"
    nohup "${server[@]}" >>"$_ZOO_DAEMON_OUT" 2>&1 </dev/null &
    pid=$!
    # The server creates a missing dataDir, with the right mode and owner.
    for _ in {1..50}; do
      if [ -d "$(dirname "$ZOOPIDFILE")" ] || ! kill -0 "$pid" 2>/dev/null; then
        break
      fi
      sleep 0.1
    done
    mkdir -p "$(dirname "$ZOOPIDFILE")"
    if ! write_pid "$pid"; then
      echo FAILED TO WRITE PID
      exit 1
    fi
    sleep 1
    if is_alive "$pid"; then
      echo STARTED
    else
      echo FAILED TO START
      # The original leaves the reason in its log. The usage may follow it.
      tail -n 10 "$_ZOO_DAEMON_OUT" >&2
      exit 1
    fi
    ;;
  start-foreground)
    if [ -n "$ZOO_NOEXEC" ]; then
      "${server[@]}"
    else
      exec "${server[@]}"
    fi
    ;;
  print-cmd)
    if [ -n "$private" ]; then
      sort_flags "${flags[@]}"
      printf 'SERVER_JVMFLAGS=%q ' "$private"
      JVMFLAGS="${public[*]}"
    fi
    echo "\"$OXKEEPER\" $ZOO_DATADIR_AUTOCREATE -Dzookeeper.log.dir=\"$ZOO_LOG_DIR\" -Dzookeeper.log.file=\"$ZOO_LOG_FILE\" $root_logger $JVMFLAGS $ZOOMAIN \"$ZOOCFG\" > \"$_ZOO_DAEMON_OUT\" 2>&1 < /dev/null"
    ;;
  stop)
    echo -n "Stopping zookeeper ... "
    find_server || fail_to_stop "$doubt"
    named="$([ ! -f "$ZOOPIDFILE" ] || cat "$ZOOPIDFILE" 2>/dev/null)"
    if [ "${#pids[@]}" = 0 ]; then
      if [ -f "$ZOOPIDFILE" ]; then
        echo "no zookeeper to stop ($ZOOPIDFILE is stale; no signal was sent)"
        rm -f "$ZOOPIDFILE"
      else
        echo "no zookeeper to stop (could not find file $ZOOPIDFILE)"
      fi
      exit 0
    fi

    for pid in "${pids[@]}"; do
      ! is_supervised "$pid" || fail_to_stop "process $pid belongs to a service: use systemctl"
      # A suspended process handles SIGTERM only after SIGCONT.
      kill -TERM "$pid" 2>/dev/null && kill -CONT "$pid" 2>/dev/null
    done
    deadline=$((SECONDS + STOP_TIMEOUT))
    for pid in "${pids[@]}"; do
      while is_alive "$pid"; do
        [ "$SECONDS" -lt "$deadline" ] || fail_to_stop "process $pid has not exited after $STOP_TIMEOUT s; see its log"
        sleep 0.1
      done
    done

    find_server || fail_to_stop "$doubt"
    [ "${#pids[@]}" = 0 ] || fail_to_stop "process ${pids[0]} belongs to another user, or was started meanwhile"
    # A server that was started meanwhile has its own id there.
    [ ! -f "$ZOOPIDFILE" ] || [ "$(cat "$ZOOPIDFILE" 2>/dev/null)" != "$named" ] || rm -f "$ZOOPIDFILE"
    echo STOPPED
    exit 0
    ;;
  version)
    exec "$OXKEEPER" org.apache.zookeeper.version.VersionInfoMain
    ;;
  restart)
    if find_server && [ "${#pids[@]}" != 0 ]; then
      can_write_output || refuse_restart "cannot write $_ZOO_DAEMON_OUT: set ZOO_LOG_DIR to a writable directory"
      report="$("$OXKEEPER" --preflight --restart "${server[@]:1}" 2>&1)" || refuse_restart "$(grep -v -E '^(ok|warning) ' <<<"$report")"
      grep -E '^warning  (set [^ ]*: )?the running server ' <<<"$report" >&2
    fi
    shift
    # What was set here for this run is found again by the next.
    export SERVER_JVMFLAGS="$JVMFLAGS"
    unset JVMFLAGS
    # After `sh zkServer.sh`, $0 is no command.
    "$BASH" "$0" "${config_option[@]}" stop "$@" && "$BASH" "$0" "${config_option[@]}" start "$@"
    ;;
  reload)
    echo -n "Reloading zookeeper ... "
    if ! find_server; then
      echo "FAILED TO RELOAD"
      echo "$doubt" >&2
      exit 1
    elif [ "${#pids[@]}" = 0 ]; then
      echo "no zookeeper to reload (none runs with $ZOOCFG)"
      exit 4
    fi
    # The program sends the signal only to a server that says it can reload. Any other would end on it.
    result="$("$OXKEEPER" reload --pid "${pids[0]}" 2>&1)"
    code=$?
    if [ "$code" = 0 ] && [[ $result == Reloaded* ]]; then
      printf 'RELOADED\n%s\n' "$result"
      exit 0
    fi
    echo "FAILED TO RELOAD"
    echo "${result:-$OXKEEPER printed nothing; the binary may be broken}" >&2
    case "$code" in
      3 | 4 | 5) exit "$code" ;;
      *) exit 1 ;;
    esac
    ;;
  preflight)
    code=0
    if [ -z "$OXKEEPER_IN_UNIT" ] && { [ ! -w "$ZOO_LOG_DIR" ] || ! can_write_output; }; then
      # start-foreground does not need the file, but a migration uses start.
      level="warning"
      [ "${#members_option[@]}" = 0 ] || level="PROBLEM" code=1
      echo "$level  zkServer.sh start cannot write $_ZOO_DAEMON_OUT: set ZOO_LOG_DIR to a writable directory"
    fi
    export CLIENT_JVMFLAGS
    "$OXKEEPER" --preflight "${members_option[@]}" "${server[@]:1}" && exit "$code"
    ;;
  status)
    echo "$clientPortReport"
    [ -n "$clientPort" ] || exit 1
    sort_flags $CLIENT_JVMFLAGS "${flags[@]}"
    STAT="$(_JAVA_OPTIONS="$private$_JAVA_OPTIONS" "$OXKEEPER" "${public[@]}" org.apache.zookeeper.client.FourLetterWordMain "$clientPortAddress" "$clientPort" srvr "$isSSL" 2>/dev/null | grep Mode)"
    if [ -z "$STAT" ]; then
      if [ "$isSSL" = "true" ]; then
        echo " "
        echo "Note: 'status' connected to secureClientPort ($clientPort) over TLS, with the options in CLIENT_JVMFLAGS. It needs"
        echo "  -Dzookeeper.ssl.trustStore.location=FILE and, unless ssl.clientAuth=none, -Dzookeeper.ssl.keyStore.location=FILE,"
        echo "  each with its password."
        echo " "
      fi
      echo "Error contacting service. It is probably not running."
      exit 1
    fi
    echo "$STAT"
    exit 0
    ;;
  *)
    echo "Usage: $0 [--config <conf-dir>] {start|start-foreground|stop|version|restart|status|print-cmd}" >&2
    ;;
esac
