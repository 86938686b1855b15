# Installs and builds the programs and the rivals' brokers into target/. The runner asks for each program by itself.
PROGRAMS := rust-kelda go-kelda go-kafka go-nats java-kelda java-kafka python-kelda python-kafka python-nats \
	typescript-kelda typescript-kafka
CLIENTS := ../../clients
PIP := bin/pip install --quiet --disable-pip-version-check

.PHONY: all clean go-peers go-crowd $(PROGRAMS)
.DELETE_ON_ERROR:

all: $(PROGRAMS)

clean:
	rm -rf target node/node_modules rust/Cargo.lock

go-kafka java-kafka python-kafka typescript-kafka: target/kafka/installed
go-nats python-nats: target/nats-server

target/kafka/installed: java/pom.xml
	rm -rf $(@D)
	mvn -q -B org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies -f $< -DoutputDirectory=$(abspath $(@D))
	touch $@

target/nats-server:
	GOBIN=$(abspath target) go install github.com/nats-io/nats-server/v2@v2.15.3

target/%.so: %.c
	$(CC) -std=c23 -O1 -shared -fPIC -o $@ $< -ldl

target/redis/installed: PACKAGE := redis-server=8.8.0
target/rabbitmq/installed: PACKAGE := rabbitmq-server=4.2.5
target/seaweedfs/installed: PACKAGE := seaweedfs=4.18
target/etcd/installed: PACKAGE := etcd=3.4.16
target/redis/installed target/rabbitmq/installed target/seaweedfs/installed target/etcd/installed:
	rm -rf $(@D)
	micromamba create --quiet --yes --prefix $(abspath $(@D)) --channel conda-forge $(PACKAGE)
	touch $@

# The workspace's lock file pins the versions.
rust-kelda:
	cp ../../Cargo.lock rust/
	cargo build --release --manifest-path rust/Cargo.toml --target-dir target/rust

# With -mod=mod, go.mod follows when the client needs newer modules.
go-kelda go-kafka go-nats go-peers go-crowd: go-%:
	go build -C go -mod=mod -buildvcs=false -o ../target/$@ ./$*

# Without its optional libraries, as a user has it.
java-kelda:
	$(MAKE) -C $(CLIENTS)/java build/package
	rm -rf target/kelda
	mkdir -p target/kelda
	cp $(CLIENTS)/java/build/kelda-client.jar $(CLIENTS)/java/target/lib/*.jar target/kelda/
	rm -f target/kelda/opentelemetry-* target/kelda/lz4-* target/kelda/zstd-*
	javac --release 25 -proc:none -cp 'target/kelda/*' -d target/$@ java/WithKelda.java java/Load.java

java-kafka:
	javac --release 25 -proc:none -cp 'target/kafka/*' -d target/$@ java/WithKafka.java java/Load.java

python-kelda python-kafka python-nats: python-%: target/python-%/installed

target/python-kelda/installed: $(CLIENTS)/python/pyproject.toml $(shell find $(CLIENTS)/python/src -name '*.py')
	test -d $(@D) || python3 -m venv $(@D)
	$(@D)/$(PIP) $(CLIENTS)/python
	touch $@

target/python-%/installed: python/requirements-%.txt
	python3 -m venv $(@D)
	$(@D)/$(PIP) -r $<
	touch $@

# npm removes a link that package.json does not name, so kafkajs comes first. It may fail to install.
typescript-kelda:
	-$(MAKE) node/node_modules/kafkajs/package.json
	$(MAKE) -C $(CLIENTS)/node dist
	mkdir -p node/node_modules/@kelda
	ln -sfn $(abspath $(CLIENTS)/node) node/node_modules/@kelda/client

typescript-kafka: node/node_modules/kafkajs/package.json

node/node_modules/kafkajs/package.json: node/package.json
	cd node && npm install --no-package-lock --no-audit --no-fund
	touch $@
