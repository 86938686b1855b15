#!/bin/sh
# Becomes build/driver. The small young generation keeps garbage from looking like growth of the RSS.
# Scenarios read stderr, so the warnings of the JVM about Netty, protobuf and the codecs are off.
build=$(dirname "$(readlink -f "$0")")
exec java -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Xmx256m -Xmn16m -XX:+ExitOnOutOfMemoryError \
    -XX:-UsePerfData -Dslf4j.internal.verbosity=ERROR \
    --enable-native-access=ALL-UNNAMED --sun-misc-unsafe-memory-access=allow \
    -cp "$build/classes:$build/kelda-client.jar:$build/../target/lib/*" Driver
