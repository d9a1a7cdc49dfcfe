{{- /* The server configuration: members, options, ports, Secrets and variables. */ -}}

{{- /* A line for each member; each finds its own by the name of its pod. */ -}}
{{- define "oxkeeper.servers" -}}
{{- $name := include "oxkeeper.name" . -}}
{{- $domain := include "oxkeeper.domain" . -}}
{{- range $index := until (int .Values.members) }}
server.{{ add1 $index }}={{ $name }}-{{ $index }}.{{ $domain }}:2888:3888{{ if not (($.Values.tls).client).only }};2181{{ end }}
{{- end }}
{{- end }}

{{- /* Adds the map `from` to the map `into` with dotted keys, since `--set options.a.b=c` makes nested maps. */ -}}
{{- define "oxkeeper.flatten" -}}
{{- range $key, $value := .from -}}
  {{- $option := print $.prefix $key -}}
  {{- if kindIs "map" $value -}}
    {{- include "oxkeeper.flatten" (dict "from" $value "into" $.into "prefix" (print $option ".")) -}}
  {{- else if not (kindIs "invalid" $value) -}}
    {{- /* YAML reads yes and no as booleans, which these options take for the opposite, and 3.10 as 3.1. */ -}}
    {{- $name := trimPrefix "zookeeper." $option -}}
    {{- if and (kindIs "bool" $value) (has $name (list "leaderServes" "skipACL" "forceSync")) -}}
      {{- fail (printf "options.%s is a boolean; write \"yes\" or \"no\" in quotes, or use --set-string" $option) -}}
    {{- else if and (eq $name "oxkeeper.compatibleWith") (kindIs "float64" $value) (eq (toString $value) "3.1") -}}
      {{- fail (printf "options.%s is the number 3.1; write \"3.10\" in quotes" $option) -}}
    {{- end -}}
    {{- $items := list -}}
    {{- range ternary $value (list $value) (kindIs "slice" $value) -}}
      {{- $items = append $items (include "oxkeeper.text" (list (print "options." $option) .)) -}}
    {{- end -}}
    {{- $text := join "," $items -}}
    {{- if and (hasKey $.into $option) (ne (get $.into $option) $text) -}}
      {{- fail (printf "options.%s has two values, under a key with dots and under nested keys; with --set, write options.%s" $option (replace "." "\\." $option)) -}}
    {{- end -}}
    {{- $_ := set $.into $option $text -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- /* All options of zoo.cfg, as a map of strings in JSON. */ -}}
{{- define "oxkeeper.options" -}}
{{- $given := dict -}}
{{- include "oxkeeper.flatten" (dict "from" .Values.options "into" $given "prefix" "") -}}
{{- /* A pod starts before its own name has an address: it tries to bind until it has one. */ -}}
{{- $options := dict
  "electionPortBindRetry" "0"
  "metricsProvider.className" "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
  "metricsProvider.httpPort" "7000" -}}
{{- /* The members add and remove themselves, unless the options say who they are. */ -}}
{{- $isFixed := eq (get $given "reconfigEnabled" | lower) "false" -}}
{{- range keys $given -}}
  {{- if regexMatch "^((server|group|weight)\\.|dynamicConfigFile$)" . }}{{ $isFixed = true }}{{ end -}}
{{- end -}}
{{- if not $isFixed }}{{ $_ := set $options "oxkeeper.autoReconfig" "true" }}{{ end -}}
{{- range $side, $prefix := dict "client" "ssl" "quorum" "ssl.quorum" -}}
  {{- $tls := get ($.Values.tls | default dict) $side | default dict -}}
  {{- if $tls.enabled -}}
    {{- $directory := print "/secrets/tls-" $side -}}
    {{- $_ := set $options (print $prefix ".keyStore.location") (print $directory "/tls.crt") -}}
    {{- $_ := set $options (print $prefix ".keyStore.keyLocation") (print $directory "/tls.key") -}}
    {{- if ne (toString $tls.auth) "none" -}}
      {{- $_ := set $options (print $prefix ".trustStore.location") (print $directory "/ca.crt") -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- with (.Values.tls).client -}}
  {{- if .enabled -}}
    {{- $_ := set $options "secureClientPort" "3181" -}}
    {{- $_ := set $options "ssl.clientAuth" (.auth | default "need") -}}
  {{- else if .only -}}
    {{- fail "tls.client.only leaves no client port; set tls.client.enabled=true" -}}
  {{- end -}}
{{- end -}}
{{- if ((.Values.tls).quorum).enabled }}{{ $_ := set $options "sslQuorum" "true" }}{{ end -}}
{{- with (.Values.auth).client -}}
  {{- if and .enabled (eq (toString .required) "false") -}}
    {{- $_ := set $options "sessionRequireClientSASLAuth" "false" -}}
  {{- end -}}
{{- end -}}
{{- if (.Values.backup).enabled -}}
  {{- $_ := set $options "oxkeeper.admin.snapshot.requireAuth" "true" -}}
  {{- /* The AdminServer uses the quorum certificate. Backups then use HTTPS, and probes stay on HTTP. */ -}}
  {{- if ((.Values.tls).quorum).enabled }}{{ $_ := set $options "admin.portUnification" "true" }}{{ end -}}
{{- end -}}
{{- if eq (get $given "oxkeeper.autoReconfig" | default (get $options "oxkeeper.autoReconfig") | lower) "true" -}}
  {{- if include "oxkeeper.wantsSizeSignal" . }}{{ $_ := set $options "oxkeeper.ensembleSizeFile" "/ensemble/size" }}{{ end -}}
{{- end -}}
{{- range $option, $text := $given }}{{ $_ := set $options $option $text }}{{ end -}}
{{- toJson $options -}}
{{- end }}

{{- /* The options as lines. Blanks separate them in ZOO_CFG_EXTRA, so those in a value get zoo.cfg's escapes. */ -}}
{{- define "oxkeeper.optionLines" -}}
{{- range $option, $text := include "oxkeeper.options" . | fromJson }}
{{- $text = $text | replace "\\" "\\\\" | replace " " "\\u0020" | replace "\t" "\\t" | replace "\n" "\\n" }}
{{- if regexMatch "[\\pZ\\pC]" $text }}{{ fail (printf "options.%s has an invisible character; remove it" $option) }}{{ end }}
{{ $option }}={{ $text }}
{{- end }}
{{- end }}

{{- /* The client ports by name, in JSON. */ -}}
{{- define "oxkeeper.clientPorts" -}}
{{- $ports := dict -}}
{{- if not ((.Values.tls).client).only }}{{ $_ := set $ports "client" 2181 }}{{ end -}}
{{- with get (include "oxkeeper.options" . | fromJson) "secureClientPort" }}{{ $_ := set $ports "client-tls" (int .) }}{{ end -}}
{{- toJson $ports -}}
{{- end }}

{{- /* The fields of a probe other than its path. The kubelet neither verifies nor presents a certificate. */ -}}
{{- define "oxkeeper.probe" -}}
{{- $options := include "oxkeeper.options" . | fromJson -}}
{{- $isHttps := eq (get $options "admin.forceHttps" | lower) "true" -}}
{{- range $option, $pattern := dict "admin.enableServer" "^false$" "admin.serverAddress" "^(localhost$|127\\.|::1$)" -}}
  {{- if regexMatch $pattern (get $options $option | lower) -}}
    {{- fail (printf "options.%s makes the AdminServer unreachable for the probes; remove it. The NetworkPolicy closes that port to other pods" $option) -}}
  {{- end -}}
{{- end -}}
{{- if and $isHttps (eq (get $options "admin.needClientAuth" | lower) "true") -}}
  {{- fail "options.admin.needClientAuth: the probes have no client certificate; remove it, or use admin.portUnification in place of admin.forceHttps" -}}
{{- end -}}
port: admin{{ if $isHttps }}, scheme: HTTPS{{ end }}
{{- end }}

{{- /* The names of the Secrets by those of their volumes, in JSON. */ -}}
{{- define "oxkeeper.secrets" -}}
{{- $secrets := dict -}}
{{- range $kind, $sides := dict "tls" .Values.tls "auth" .Values.auth -}}
  {{- range $side, $values := $sides -}}
    {{- if $values.enabled -}}
      {{- $message := printf "%s.%s.enabled needs the name of a Secret in %s.%s.existingSecret" $kind $side $kind $side -}}
      {{- $_ := set $secrets (printf "%s-%s" $kind $side) (required $message $values.existingSecret) -}}
    {{- else if $values.existingSecret -}}
      {{- /* Otherwise a release that seems protected would be open. */ -}}
      {{- fail (printf "%s.%s.existingSecret has no effect; set %s.%s.enabled=true, or remove it" $kind $side $kind $side) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- if and (.Values.backup).enabled (.Values.backup).existingSecret -}}
  {{- $_ := set $secrets "auth-backup" .Values.backup.existingSecret -}}
{{- end -}}
{{- toJson $secrets -}}
{{- end }}

{{- /* The variables beside ZOO_SERVERS and ZOO_CFG_EXTRA, as a map in JSON. */ -}}
{{- define "oxkeeper.variables" -}}
{{- /* Others can join an ensemble of one, but not a standalone server. */ -}}
{{- $variables := dict
  "ZOO_STANDALONE_ENABLED" "false"
  "ZOO_AUTOPURGE_PURGEINTERVAL" "1"
  "ZOO_DATA_LOG_DIR" (ternary "/datalog" "/data" (eq (toString ((.Values.storage).log).enabled) "true")) -}}
{{- with (.Values.auth).client -}}
  {{- if .enabled -}}
    {{- $_ := set $variables "ZOO_ENABLE_AUTH" "yes" -}}
    {{- $users := required "auth.client.enabled needs the names of the users in auth.client.serverUsers" .serverUsers -}}
    {{- $_ := set $variables "ZOO_SERVER_USERS" (join "," $users) -}}
    {{- $_ := set $variables "ZOO_SERVER_PASSWORDS_FILE" "/secrets/auth-client/server-password" -}}
    {{- with .clientUser -}}
      {{- $_ := set $variables "ZOO_CLIENT_USER" . -}}
      {{- $_ := set $variables "ZOO_CLIENT_PASSWORD_FILE" "/secrets/auth-client/client-password" -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- with (.Values.auth).quorum -}}
  {{- if .enabled -}}
    {{- $learner := .learnerUser | default "member" -}}
    {{- $_ := set $variables "ZOO_ENABLE_QUORUM_AUTH" "yes" -}}
    {{- $_ := set $variables "ZOO_QUORUM_SERVER_USERS" (.serverUsers | default $learner | join ",") -}}
    {{- $_ := set $variables "ZOO_QUORUM_SERVER_PASSWORDS_FILE" "/secrets/auth-quorum/quorum-server-password" -}}
    {{- $_ := set $variables "ZOO_QUORUM_LEARNER_USER" $learner -}}
    {{- $_ := set $variables "ZOO_QUORUM_LEARNER_PASSWORD_FILE" "/secrets/auth-quorum/quorum-learner-password" -}}
  {{- end -}}
{{- end -}}
{{- if and (.Values.backup).enabled (.Values.backup).existingSecret -}}
  {{- $_ := set $variables "ZOO_SUPER_CREDENTIALS_FILE" "/secrets/auth-backup/backup-credentials" -}}
{{- end -}}
{{- range .Values.extraEnvVars -}}
  {{- with get (dict "ZOO_SERVERS" "members" "ZOO_CFG_EXTRA" "options") .name -}}
    {{- fail (printf "extraEnvVars: the chart writes ZOO_SERVERS and ZOO_CFG_EXTRA; use the value %s" .) -}}
  {{- end -}}
  {{- $_ := unset $variables .name -}}
{{- end -}}
{{- toJson $variables -}}
{{- end }}
