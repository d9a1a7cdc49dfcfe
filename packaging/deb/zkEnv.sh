# Sourced by the scripts beside it, as installed by a package, and so by the service: what /etc/zookeeper/conf/environment and
# /etc/default/zookeeper say counts, with the same names as in the packages of Apache ZooKeeper; what they do not say has the
# defaults below. JAVA, CLASSPATH and ZOOMAIN have no meaning; OXKEEPER names the program.
#
# Those two files are written either for a shell or for systemd's EnvironmentFile=, and sometimes for both. So each statement
# is judged by itself: what a shell understands has the shell's meaning, and every other assignment has systemd's. As with
# systemd, all their variables reach the server.

# The patterns below have $ and ` as text.
# shellcheck disable=SC2016

# Under the name sh, bash is in POSIX mode, which has no process substitution before 5.1.
set +o posix

# Whether a text is a complete command. Nothing of it runs.
is_complete() {
  local continued='(^|[^\\])(\\\\)*\\$'
  ! [[ $1 =~ $continued ]] && (eval $'set -n\n{ :\n'"$1"$'\n}') 2>/dev/null
}

# Sets `statement` to the shortest run of lines at the beginning of a text that is a complete command, and fails if there is none.
find_statement() {
  local line
  statement=""
  while IFS= read -r line; do
    statement+="$line"
    is_complete "$statement" && return
    statement+=$'\n'
  done < <(printf '%s' "$1")
  return 1
}

# Prints the assignment to $1 for which `statement` has the value, if a shell understands it, and fails otherwise. A shell would
# take the second word of `JAVA_OPTS=-Da=b -Dc=d` for a command, and would not assign anything.
#
# A shell would also cut `pa$word` and `Outer$Inner` short, without an error. Names with small letters are rare for variables,
# so such a name stays as text unless it is set, or assigned somewhere in the file.
print_for_shell() {
  local left="${statement#*=}" word="" before=" " is_quoted="" part
  local single="^'[^']*'" whole='^(\\.|`[^`]*`|\$\{[^}]*\})' reference='^\$([A-Za-z_][A-Za-z0-9_]*)' special='^\$[0-9$!@#*?-]'
  local end='^[[:blank:]]*;?[[:blank:]]*$|^[[:blank:];]*[[:blank:]]#'
  local assignment='^[[:blank:];&|]+[A-Z_][A-Z0-9_]*=|^[[:blank:]]*(;|&&|\|\|)[[:blank:]]+[A-Za-z_][A-Za-z0-9_]*='
  local command='^[[:blank:]]*(;|&&|\|\|)[[:blank:]]*([^[:space:];]+)|^[[:blank:]]+(export|source|\.)[[:blank:]]'
  case "$left" in
    '('* | *'$('*)
      printf '%s\n' "$statement"
      return
      ;;
  esac
  # In JAVA_OPTS=-Da="b c" the quotes are meant for the splitting into flags.
  [[ $1 =~ ^(JAVA_OPTS|(SERVER_)?JVMFLAGS)$ && $left == -*=[\"\']* && $left != *[\$\;#]* ]] && return 1
  while [ -n "$left" ]; do
    part="${left:0:1}"
    if [ -z "$is_quoted" ] && [[ $part == [[:space:]\;\&\|\<\>] ]]; then
      break
    elif { [ -z "$is_quoted" ] && [[ $left =~ $single ]]; } || [[ $left =~ $whole ]]; then
      part="${BASH_REMATCH[0]}"
      word+="$part"
    elif [[ $left =~ $reference ]]; then
      part="${BASH_REMATCH[0]}"
      if [[ $part == *[[:lower:]]* && $whole_text != *"${part:1}="* ]]; then
        word+="\${${part:1}-\\$part}"
      else
        word+="$part"
      fi
    elif [[ $left =~ $special && ($before != [[:space:]\"/:._-] || ${left:2:1} == [[:alnum:]]) ]]; then
      part="${left:0:2}"
      word+="${part//\$/\\\$}"
    else
      if [ "$part" = '"' ]; then
        [ -z "$is_quoted" ] && is_quoted=yes || is_quoted=""
      fi
      word+="$part"
    fi
    before="${part: -1}"
    left="${left:${#part}}"
  done
  if [[ $left =~ $command ]]; then
    type -- "${BASH_REMATCH[2]:-export}" >/dev/null 2>&1 || [[ $left =~ $assignment ]] || return 1
  else
    [[ $left =~ $end || $left =~ $assignment ]] || return 1
  fi
  printf '%s=%s%s\n' "$1" "$word" "$left"
}

# Takes a value from the beginning of `text`, by the rules of systemd.exec(5), and prints its assignment to $1.
print_as_systemd() {
  local value="" part newline=$'\n'
  local single="^[[:blank:]]*'([^']*)'" double='^[[:blank:]]*"(([^"\\]|\\.)*)"' escape='^([^\\]*)\\(.)(.*)$'
  local bare="^[[:blank:]]*[\"']?(([[:blank:]]*([^[:space:]\\\\]|\\\\.))*)[^$newline]*$newline?"
  while :; do
    if [[ $text =~ $single ]]; then
      value+="${BASH_REMATCH[1]}"
      text="${text:${#BASH_REMATCH[0]}}"
    elif [[ $text =~ $double ]]; then
      part="${BASH_REMATCH[1]}"
      text="${text:${#BASH_REMATCH[0]}}"
      while [[ $part =~ $escape ]]; do
        value+="${BASH_REMATCH[1]}"
        case "${BASH_REMATCH[2]}" in
          "$newline") ;;
          [\"\\\`\$]) value+="${BASH_REMATCH[2]}" ;;
          *) value+="\\${BASH_REMATCH[2]}" ;;
        esac
        part="${BASH_REMATCH[3]}"
      done
      value+="$part"
    else
      break
    fi
  done
  # The rest of the line, in which quotes are ordinary characters. A quote that is never closed ends with the line.
  [[ $text =~ $bare ]]
  part="${BASH_REMATCH[1]}"
  text="${text:${#BASH_REMATCH[0]}}"
  while [[ $part =~ $escape ]]; do
    value+="${BASH_REMATCH[1]}${BASH_REMATCH[2]#"$newline"}"
    part="${BASH_REMATCH[3]}"
  done
  printf '%s=%q\n' "$1" "$value$part"
}

# Prints a file of variables as a script.
print_as_script() {
  local LC_ALL=C whole_text text line statement name head
  local assignment='^[[:blank:]]*([A-Za-z_][A-Za-z0-9_]*)([[:blank:]]*)=' comment='^[[:blank:]]*(#|$)'
  whole_text="$(<"$1")"$'\n'
  whole_text="${whole_text//$'\r\n'/$'\n'}"
  text="$whole_text"
  [[ $text != *extglob* ]] || shopt -s extglob
  while [ -n "$text" ]; do
    line="${text%%$'\n'*}"
    statement="$line"
    if [[ $line =~ $comment ]]; then
      printf '%s\n' "$line"
    elif [[ $line =~ $assignment ]]; then
      head="${BASH_REMATCH[0]}" name="${BASH_REMATCH[1]}"
      # The apostrophe in A=it's does not open a quote that some later line closes.
      if [ -n "${BASH_REMATCH[2]}" ] || { [[ ${line#"$head"} == [![:blank:]\"\'\(\$\`]*[!\\] ]] && ! is_complete "$line"; } ||
        ! find_statement "$text" || ! print_for_shell "$name"; then
        text="${text#"$head"}"
        print_as_systemd "$name"
        continue
      fi
    elif [[ $line =~ ^[[:blank:]]*\; ]]; then
      echo "#"
    elif find_statement "$text"; then
      printf '%s\n' "$statement"
    else
      statement="$line"
      head="${whole_text%"$text"}"
      head="${head//[!$'\n']/}"
      echo "oxkeeper: line $((${#head} + 1)) of $1 is neither an assignment nor a command, and is ignored" >&2
    fi
    text="${text:${#statement}+1}"
  done
}

# Sets `settings` to the file $1, or to the service's copy $2 of it if only root may read it. Fails if there is nothing to read.
find_settings() {
  settings="$1"
  [ -e "$settings" ] || return 1
  [ -r "$settings" ] || [ -z "$INVOCATION_ID" ] || settings="/run/oxkeeper/$2"
  [ -r "$settings" ] && return
  echo "oxkeeper: $1 cannot be read by this user, so its settings are not applied" >&2
  return 1
}

# Prints the command that reads a file of variables and exports them. It runs outside of any function, since `declare` would
# make a variable local to one.
settings_command() {
  local settings script
  find_settings "$1" "$2" || return 0
  script="$(print_as_script "$settings")"
  if [ "$script" = "$(<"$settings")" ]; then
    printf 'set -a; . %q; set +a' "$settings"
  else
    printf 'set -a; . <(printf %%s %q); set +a' "$script"
  fi
}

# Splits the server's flags into the array `flags`, for zkServer.sh. Quotes around a flag or its value hold blanks together, as
# they do in a unit.
split_flags() {
  local LC_ALL=C left="$1 " word
  local quoted="^[[:space:]]*([^[:space:]=\"']+=)?(\"([^\"]*)\"|'([^']*)')[[:space:]]"
  local plain='^[[:space:]]*(([^[:space:]\\]|\\.)+)[[:space:]]?'
  flags=()
  while :; do
    if [[ $left =~ $quoted ]]; then
      word="${BASH_REMATCH[1]}${BASH_REMATCH[3]}${BASH_REMATCH[4]}"
    elif [[ $left =~ $plain ]]; then
      word="${BASH_REMATCH[1]//\\ / }"
    else
      break
    fi
    left="${left:${#BASH_REMATCH[0]}}"
    case "$word" in
      '#'*) [[ $left == *$'\n'* ]] && left="${left#*$'\n'}" || left="" ;;
      *) flags+=("$word") ;;
    esac
  done
}

ZOOBINDIR="${ZOOBINDIR:-/usr/share/zookeeper/bin}"

if [ "$EUID" = 0 ] && [ -e /usr/share/oxkeeper/as-root.sh ]; then
  . /usr/share/oxkeeper/as-root.sh
else
  may_source() { :; }
  check_start() { :; }
fi

# Whether to read a file. One that the service user creates after this check is not read.
has_settings() {
  # A link into a directory that only root can enter looks like a dangling one.
  [ -e "$1" ] || [ -L "$1" ] || return 1
  # Root would have applied the file, which may enable authentication.
  if [ -n "$OXKEEPER_WAS_ROOT" ] && [ ! -r "$1" ] && [[ $script_action =~ ^zkServer\.sh\ (re)?start ]]; then
    echo "oxkeeper: not starting: the service user cannot read $1; grant it read access" >&2
    exit 1
  fi
  [ -e "$1" ] && may_source "$1"
}

given_directory="$ZOOCFGDIR"
given_file="$ZOOCFG"
if [ "$#" -gt 1 ] && [ "$1" = "--config" ]; then
  given_directory="$2"
  shift 2
fi
script_action="${0##*/} $1"
# Unless the caller names a configuration, `zkServer.sh preflight` is about the service, and has to run inside its unit.
if [[ "${0##*/} $*" =~ ^zkServer\.sh\ preflight(\ --members)?$ ]] && [ -z "$given_directory$given_file$OXKEEPER_IN_UNIT" ] &&
  [ -d /run/systemd/system ]; then
  [ "$EUID" != 0 ] || exec /usr/share/oxkeeper/preflight "${@:2}"
  echo "oxkeeper: checking as the current user; run this as root to check with the user and the sandbox of the service" >&2
fi
ZOOCFGDIR="${given_directory:-/etc/zookeeper/conf}"
if has_settings "$ZOOCFGDIR/environment"; then
  eval "$(settings_command "$ZOOCFGDIR/environment" environment)"
fi
if has_settings /etc/default/zookeeper; then
  eval "$(settings_command /etc/default/zookeeper default)"
fi
for settings_name in zookeeper-env.sh java.env; do
  if has_settings "$ZOOCFGDIR/$settings_name" && find_settings "$ZOOCFGDIR/$settings_name" "$settings_name"; then
    . "$settings"
  fi
done
# Written at an installation over Apache ZooKeeper's packages.
if has_settings /etc/default/oxkeeper; then
  eval "$(settings_command /etc/default/oxkeeper takeover)"
fi
# Lines that end as on Windows.
ZOOCFG="${ZOOCFG%$'\r'}"
ZOO_LOG_DIR="${ZOO_LOG_DIR%$'\r'}"
# What was asked for goes before what the file says.
if [ -n "$given_directory" ]; then
  ZOOCFGDIR="$given_directory"
  ZOOCFG="$ZOOCFGDIR/zoo.cfg"
fi
ZOOCFG="${given_file:-${ZOOCFG:-$ZOOCFGDIR/zoo.cfg}}"
case "$ZOOCFG" in
  */*) ;;
  *) ZOOCFG="$ZOOCFGDIR/$ZOOCFG" ;;
esac
SERVER_JVMFLAGS="$JAVA_OPTS $SERVER_JVMFLAGS"
ZOO_LOG_DIR="${ZOO_LOG_DIR:-/var/log/zookeeper}"
ZOO_LOG_FILE="${ZOO_LOG_FILE:-zookeeper.log}"
OXKEEPER="${OXKEEPER:-/usr/bin/oxkeeper}"
if [ ! -x "$OXKEEPER" ]; then
  echo "Error: $OXKEEPER not found; install oxkeeper-bin, or set OXKEEPER." 1>&2
  exit 1
fi

case "$script_action" in
  "zkServer.sh start" | "zkServer.sh start-foreground" | "zkServer.sh restart") check_start "$2" ;;
esac
