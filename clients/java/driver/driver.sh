#!/bin/sh
# Becomes build/driver. The small young generation keeps garbage from looking like growth of the RSS.
build=$(dirname "$(readlink -f "$0")")
exec java -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Xmx256m -Xmn16m -XX:+ExitOnOutOfMemoryError \
    -XX:-UsePerfData -Dslf4j.internal.verbosity=ERROR \
    -cp "$build/classes:$build/kelda-client.jar:$build/../target/lib/*" Driver
