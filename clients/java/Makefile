# The Java client. Maven runs once for the package, once for the unit tests, and twice as a user in the smoke test.

# These programs end before the optimising compiler or a parallel collector would pay off.
QUICK := -XX:+UseSerialGC -XX:TieredStopAtLevel=1
MVN := MAVEN_OPTS="$(QUICK) $$MAVEN_OPTS" mvn --batch-mode --no-transfer-progress -Dstyle.color=never
JAVAC := javac $(addprefix -J,$(QUICK)) --release 25 -proc:none -Xlint:all -Werror
FORMAT := java $(QUICK) -jar target/tools/format.jar
SOURCES := $(shell find src driver examples -name '*.java')

.PHONY: generate driver check smoke format clean
.DELETE_ON_ERROR:

generate:
	@echo "java: nothing to generate; the Maven build makes the stubs"

driver: build/driver

check: build/package
	$(FORMAT) --dry-run --set-exit-if-changed $(SOURCES)
	$(MVN) surefire:test

smoke: build/package
	MAVEN_OPTS="$(QUICK) $$MAVEN_OPTS" JAVA="java $(QUICK)" ./smoke.sh

format:
	$(FORMAT) --replace $(SOURCES)

clean:
	rm -rf build target

# Stubs, classes without warnings, Javadoc without warnings, the three jars and target/lib.
build/package: pom.xml LICENSE $(shell find src) $(wildcard ../../proto/kelda/v1/*.proto)
	rm -rf target
	$(MVN) --quiet -Ptools -DskipTests verify
	mkdir -p build
	cp $$(ls target/kelda-client-*.jar | grep -v -e -sources.jar -e -javadoc.jar) build/kelda-client.jar
	touch $@

build/driver: build/package $(wildcard driver/*)
	rm -rf build/classes
	$(JAVAC) -cp 'build/kelda-client.jar:target/lib/*' -d build/classes driver/*.java
	install -m 755 driver/driver.sh $@

include ../release.mk

JAPICMP := java $(QUICK) -cp "target/tools/japicmp.jar:target/tools/javassist.jar:$$libraries" japicmp.JApiCmp \
	--old $(KEPT)/kelda-client.jar --new build/kelda-client.jar \
	--old-classpath "$$libraries" --new-classpath "$$libraries" --error-on-binary-incompatibility

# The interfaces of the stubs gain methods with each field, which counts as a break of sources. --only-incompatible hides such breaks.
api: build/package $(KEPT)/kelda-client.jar
	libraries=$$(echo target/lib/*.jar | tr ' ' :) && \
		$(JAPICMP) --exclude io.kelda.v1 --only-modified --error-on-source-incompatibility && \
		$(JAPICMP) --include io.kelda.v1 --only-incompatible

$(KEPT)/kelda-client.jar: | $(RELEASED)
	$(MVN) --quiet --file $(RELEASED)/clients/java compile jar:jar
	cp $(RELEASED)/clients/java/target/kelda-client-*.jar $@
