# Sourced by the packages' zkEnv.sh when root runs a script. Keeps root from running, or writing through, the service user's files.

service_user=/usr/share/oxkeeper/service-user
original_arguments=("$@")
original_environment="$(export -p)"

# Runs the script again from its start, and exits with its code.
continue_as_service_user() {
  local command=("$service_user" run "$BASH" "$ZOOBINDIR/${0##*/}" "${original_arguments[@]}") name child

  # The files that were read so far are read again, and may append to their variables.
  for name in $(compgen -e); do export -n "${name?}"; done
  eval "$original_environment" 2>/dev/null
  export OXKEEPER_WAS_ROOT=yes
  (: </dev/tty) 2>/dev/null || exec "${command[@]}"

  # In root's session, the user could type into root's shell with TIOCSTI. Another session gets no signals from the terminal.
  (
    trap - INT QUIT
    exec setsid "${command[@]}"
  ) <&0 &
  child=$!
  for name in HUP INT QUIT TERM WINCH; do
    # shellcheck disable=SC2064
    trap "builtin kill -s $name -- -$child 2>/dev/null" "$name"
  done
  while builtin kill -0 "$child" 2>/dev/null; do wait "$child"; done
  wait "$child"
  exit
}

# Succeeds if root may source the file. Otherwise one of our scripts changes its user, and any other caller skips the file.
may_source() {
  "$service_user" is-safe "$1" && return
  if [ ! "$0" -ef "$ZOOBINDIR/${0##*/}" ]; then
    echo "oxkeeper: warning: the service user controls $1, so root does not read it" >&2
    return 1
  fi
  echo "oxkeeper: warning: the service user controls $1; continuing as that user instead of root" >&2
  continue_as_service_user
}

# Exits if a start with the configuration $1 would write its PID file or log through a link of the service user.
check_start() {
  local config="${1:-$ZOOCFG}" uid file dataDir dataLogDir
  uid="$("$service_user" id)"
  [ "$uid" != 0 ] || return 0
  [[ $config == */* ]] || config="$ZOOCFGDIR/$config"
  eval "$("$OXKEEPER" locate -- "$config" 2>/dev/null)"

  for file in "$ZOOPIDFILE" "$dataDir"/zookeeper_server.pid \
    "$ZOO_LOG_DIR"/{"$ZOO_LOG_FILE",zookeeper_audit.log,"zookeeper-$USER-server-$HOSTNAME.out"}; do
    case "$(stat -c '%A %h %u' -- "$file" 2>/dev/null)" in
      l*" $uid") ;;
      "" | *" 1 "*) continue ;;
    esac
    if ! "$service_user" is-safe "$file"; then
      echo "oxkeeper: not starting as root: $file is a link that the service user controls; remove it, or start as that user" >&2
      exit 1
    fi
  done

  for file in "$config" {"$dataDir","$ZOO_LOG_DIR"}/.new; do
    if ! "$service_user" is-safe "$file"; then
      echo "oxkeeper: warning: starting as root, but the service user controls ${file%/.new}; start the server as that user" >&2
      break
    fi
  done
}
