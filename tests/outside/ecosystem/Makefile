# Installs and builds the outside programs into target/. Each suite asks for the ones that it runs.
JAVAC := javac -J-XX:TieredStopAtLevel=1 --release 25 -Xlint:all,-path,-classfile -Werror -proc:none -d target/classes
JARS := kafka old connect debezium

.PHONY: $(JARS) java streams python node go
.DELETE_ON_ERROR:

$(JARS) python: %: target/%/installed
java: kafka target/classes/Driver.class
streams: target/classes/Count.class
node: node/node_modules/kafkajs/package.json

go:
	go build -C go -buildvcs=false -o ../target/ ./franz ./sarama

$(JARS:%=target/%/installed): target/%/installed: java/pom.xml
	rm -rf $(@D)
	MAVEN_OPTS="$$MAVEN_OPTS -XX:TieredStopAtLevel=1" mvn -q -B -f $< -P $* -DoutputDirectory=$(abspath $(@D)) \
		org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies
	touch $@

# The same class runs with both versions of the client.
target/classes/Driver.class: java/Driver.java target/old/installed
	$(JAVAC) -cp 'target/old/*' $<

target/classes/Count.class: java/Count.java target/kafka/installed
	$(JAVAC) -cp 'target/kafka/*' $<

target/python/installed: python/requirements.txt
	python3 -m venv $(@D)
	$(@D)/bin/pip install --quiet --disable-pip-version-check -r $<
	touch $@

node/node_modules/kafkajs/package.json: node/package.json
	cd node && npm install --no-package-lock --ignore-scripts --no-audit --no-fund
	touch $@
