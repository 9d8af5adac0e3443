# A subprocess adapter whose nodes don't replicate: each acknowledges writes, and reads its own values.
field() { value=${2#*\"$1\":}; value=${value%%[,\}]*}; }

while read -r line; do
  case $line in
    *'"describe"'*) echo '{"protocol":1,"name":"store","version":"1"}'; continue ;;
    *'"turn"'*) field turn "$line"; turn=$value ;;
    *) turn=0 ;;
  esac

  effects=
  while case $line in *'"request":'*) true ;; *) false ;; esac; do
    line=${line#*\"request\":}
    field id "$line"; id=$value
    field key "$line"; key=${value#\"}; key=${key%\"}
    field op "$line"
    if [ "$value" = '"put"' ]; then
      field value "$line"; eval "stored_$key=\$value"
      outcome='"done":true'
    else
      eval "value=\${stored_$key:-null}"
      outcome="\"value\":$value"
    fi
    effects="$effects${effects:+,}{\"reply\":{\"id\":$id,$outcome}}"
  done
  echo "{\"turn\":$turn,\"effects\":[$effects]}"
done
