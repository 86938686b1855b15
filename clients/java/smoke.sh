#!/usr/bin/env bash
# Installs the library as the README says, builds the quick start, the examples and the programs of the releases on it, and runs them
# with a broker at $KELDA_SERVER. `make smoke` calls it.
set -euo pipefail
cd "$(dirname "$0")"
work=$(mktemp -d)
service=
trap '[[ -z $service ]] || kill -KILL "$service" 2>/dev/null; rm -rf "$work"' EXIT

fail() {
    echo "java smoke: $1" >&2
    exit 1
}

# has FILE PATTERN...
has() {
    for pattern in "${@:2}"; do
        grep -q -- "$pattern" "$1" || fail "no '$pattern' in: $(cat "$1")"
    done
}

# Waits until the service has printed a line.
await() {
    local deadline=$((SECONDS + 120))
    until grep -q -- "$1" "$work/service"; do
        kill -0 "$service" && ((SECONDS < deadline)) || fail "no '$1' in: $(cat "$work/service")"
        sleep 0.05
    done
}

# block HEADING: the first code block after a heading of the README.
block() {
    awk -v heading="$1" '$0 == heading { found = 1 } found && /^```/ { if (inside) exit; inside = 1; next } inside' README.md
}

# The test has a local repository of its own. It shares all but our package with the usual one, which saves the downloads.
mkdir -p "$work/repository/io"
for entry in ~/.m2/repository/* ~/.m2/repository/io/*; do
    name=${entry#~/.m2/repository/}
    [[ ! -d $entry || $name == io || $name == io/kelda ]] || ln -s "$entry" "$work/repository/$name"
done
export MAVEN_OPTS="${MAVEN_OPTS:-} -Dmaven.repo.local=$work/repository"
(follow=$PWD/../follow-readme && cd "$work" && "$follow" java 'From a git URL')
for jar in "$work"/repository/io/kelda/kelda-client/*/*.jar; do jar tf "$jar"; done >"$work/files"
has "$work/files" META-INF/LICENSE io/kelda/v1/LogRecord.class io/kelda/v1/LogRecord.java io/kelda/client/Producer.html

mkdir -p "$work/src/main/java"
cp examples/*.java "$work/src/main/java"
block '## Quick start' >"$work/src/main/java/QuickStart.java"
cat >"$work/pom.xml" <<POM
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>example</groupId>
  <artifactId>user</artifactId>
  <version>1</version>
  <properties>
    <maven.compiler.release>25</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
  </properties>
  <dependencies>$(block '### The dependency')</dependencies>
  <build><plugins>
    <plugin>
      <artifactId>maven-compiler-plugin</artifactId>
      <version>3.16.0</version>
      <configuration><compilerArgs><arg>-Xlint:all</arg><arg>-Werror</arg></compilerArgs></configuration>
    </plugin>
    <plugin>
      <artifactId>maven-dependency-plugin</artifactId>
      <version>3.11.0</version>
    </plugin>
  </plugins></build>
</project>
POM
mvn --batch-mode --quiet --file "$work/pom.xml" -Dmdep.outputFile="$work/path" compiler:compile dependency:build-classpath
grep -E '/(lz4-java|zstd-jni|opentelemetry|junit)/' "$work/path" && fail "a user gets a dependency that should be optional"
path="$work/target/classes:$(cat "$work/path")"
java="$JAVA -Dslf4j.internal.verbosity=ERROR"

timeout 120 $java -cp "$path" QuickStart >"$work/quick"
has "$work/quick" '^ada: one anvil$'

timeout 120 $java -cp "$path" Tasks >"$work/bare" 2>&1 && fail "zstd worked without its library"
has "$work/bare" 'add the dependency com.github.luben:zstd-jni'

timeout 120 $java -cp "$path:$(echo target/lib/zstd-jni-*.jar)" Tasks >"$work/tasks"
has "$work/tasks" '^offset 0$' '^read one anvil$' '^resumed with order' '^billed 101$' '^shipped or rejected 101$' '^no topic java-missing$'

timeout 120 $java -cp "$path" BatchWorker >"$work/batch"
has "$work/batch" '^shipped rope$' '^retried 1$' '^shipped anvil$' '^a trim would lose 1$' '^brokers left: 0$'

for program in ../../tests/releases/*/clients/java/Program.java; do
    timeout 240 $java -cp "$path:$(printf '%s:' target/lib/{lz4-java,zstd-jni}-*.jar)" "$program" || fail "$program has failed"
done

touch "$work/service"
PORT=0 $java -cp "$path" OrderService >"$work/service" 2>&1 &
service=$!
await '^listening on '
port=$(sed -n 's/^listening on //p' "$work/service")
exec {http}<>"/dev/tcp/127.0.0.1/$port"
printf 'POST /orders HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: 11\r\n\r\ntwo buckets' >&"$http"
timeout 120 cat <&"$http" >"$work/answer"
has "$work/answer" '^HTTP/1.1 201' '^stored at '
await '^shipped two buckets$'
kill -TERM "$service"
wait "$service" || (($? == 143)) || fail "the service did not end by SIGTERM"
service=
has "$work/service" '^stopped$'

echo "java smoke: the quick start, the examples and the programs of the releases work"
