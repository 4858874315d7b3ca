# Like Kafka's image: the variable KAFKA_LOG_DIRS becomes the property log.dirs, and so on.
set -eu
env | awk -F= '/^KAFKA_/ { key = tolower(substr($1, 7)); gsub("_", ".", key); print key "=" $2 }' >/server.properties
cp -rn /formatted/. "$KAFKA_LOG_DIRS"
# shellcheck disable=SC2086 # a list of options
exec /java/bin/java $KAFKA_HEAP_OPTS -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dorg.slf4j.simpleLogger.defaultLogLevel=warn \
	-cp '/jars/*' kafka.Kafka /server.properties
