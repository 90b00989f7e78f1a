{{/*
The bytes of a quantity of Kubernetes or PostgreSQL. Takes (list QUANTITY BYTES_WITHOUT_A_UNIT).
*/}}
{{- define "pgregent.bytes" -}}
{{- $text := first . | toString | nospace }}
{{- $unit := regexFind "[A-Za-z]+$" $text }}
{{- $units := dict "" (last .) "B" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 }}
{{- range $exponent, $prefix := list "K" "M" "G" "T" }}
{{- $factor := index (list 1024 1048576 1073741824 1099511627776) $exponent }}
{{- $_ := set $units (print $prefix "i") $factor }}
{{- $_ := set $units (print $prefix "B" | replace "K" "k") $factor }}
{{- end }}
{{- mulf (trimSuffix $unit $text | float64) (get $units $unit | default 1) }}
{{- end }}

{{/*
Says "invalid", "never" or nothing about a schedule. An agent would start with neither kind, so they
must not reach its file. A day that does not exist is the usual way to say "never" to Kubernetes.
*/}}
{{- define "pgregent.scheduleFlaw" -}}
{{- $fields := regexSplit `\s+` (lower . | replace "?" "*" | trim) -1 }}
{{- $names := list "" "" "" "jan feb mar apr may jun jul aug sep oct nov dec" "sun mon tue wed thu fri sat" }}
{{- $isValid := eq (len $fields) 5 }}
{{- $values := list }}
{{- range $at, $limits := $isValid | ternary (list (list 0 59) (list 0 23) (list 1 31) (list 1 12) (list 0 7)) list }}
{{- $found := list }}
{{- $field := index $fields $at }}
{{- range $number, $name := index $names $at | splitList " " | compact }}
{{- $field = replace $name (first $limits | add $number | toString) $field }}
{{- end }}
{{- range splitList "," $field }}
{{- $ends := splitList "/" . | first | replace "*" (join "-" $limits) | splitList "-" }}
{{- $from := first $ends | atoi }}
{{- $to := and (contains "/" .) (eq (len $ends) 1) | ternary (last $limits) (last $ends | atoi) }}
{{- $isRange := regexMatch `^(\*|[0-9]+(-[0-9]+)?)(/0*[1-9][0-9]*)?$` . }}
{{- $isValid = and $isValid $isRange (le (first $limits) $from) (le $from $to) (le $to (last $limits)) }}
{{- if $isValid }}
{{- $found = untilStep $from (add1 $to | int) (append (splitList "/" .) "1" | rest | first | atoi) | concat $found }}
{{- end }}
{{- end }}
{{- $values = append $values $found }}
{{- end }}
{{- if regexMatch "^@(every .+|hourly|daily|midnight|weekly|monthly|yearly|annually)$" (trim .) }}
{{- else if not $isValid }}invalid
{{- else if eq (last $fields) "*" }}
{{- $exists := false }}
{{- range $month := index $values 3 }}
{{- range index $values 2 }}
{{- $exists = or $exists (le . (index (list 0 31 29 31 30 31 30 31 31 30 31 30 31) $month)) }}
{{- end }}
{{- end }}
{{- if not $exists }}never{{ end }}
{{- end }}
{{- end }}
