package main

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const timeoutMillis = 10_000

func connecting(b *broker) {
	versions := b.api(kmsg.ApiVersions, 3, set{"ClientSoftwareName": "codes", "ClientSoftwareVersion": "1"})
	versions.ask("valid", nil)
	versions.ask("version 0", set{"Version": 0})
	versions.ask("future version", set{"Version": 99})
	versions.ask("invalid software name", set{"ClientSoftwareName": "a b"})

	handshake := b.api(kmsg.SASLHandshake, 1, nil)
	handshake.ask("port without authentication", set{"Mechanism": "PLAIN"})
	handshake.ask("unknown mechanism", set{"Mechanism": "NONSENSE"})
	b.api(kmsg.SASLAuthenticate, 2, nil).ask("no handshake", set{"SASLAuthBytes": "\x00user\x00password"})

	cluster := b.api(kmsg.DescribeCluster, 2, nil)
	cluster.ask("valid", nil)
	cluster.ask("controllers", set{"EndpointType": 2})
	cluster.ask("unknown endpoint type", set{"EndpointType": 9})
	b.api(kmsg.DescribeACLs, 3, nil).ask("any", set{"ResourceType": 1, "ResourcePatternType": 1, "Operation": 1, "PermissionType": 1})
}

func (b *broker) createTopics() api {
	return b.api(kmsg.CreateTopics, 7, set{"NumPartitions": 1, "ReplicationFactor": 1, "TimeoutMillis": timeoutMillis})
}

// topic creates a topic, and waits until it serves.
func (b *broker) topic(name string, changes set) string {
	b.createTopics().ask("valid, "+name, changes.with(set{"Topic": name}))
	b.listOffsets().await("NONE", set{"Topic": name})
	return name
}

func setting(name string, value any) set {
	return set{"Configs": []set{{"Name": name, "Value": value}}}
}

func creating(b *broker) {
	create := b.createTopics()
	create.ask("exists", set{"Topic": b.topic("a.b", nil)})
	create.ask("exists, validate only", set{"Topic": "a.b", "ValidateOnly": true})
	create.ask("differs only in dot and underscore", set{"Topic": "a_b"})
	fresh := func(name string, changes set) {
		create.ask(name, set{"Topic": strings.ReplaceAll(name, " ", "-")}.with(changes))
	}
	defaults := set{"NumPartitions": -1, "ReplicationFactor": -1}
	fresh("defaults", defaults)
	fresh("validate only", set{"ValidateOnly": true})
	fresh("no topics", set{"Topics": []set{}})
	fresh("named twice", set{"Topics": []set{{}, {}}})
	fresh("one valid and one invalid", set{"Topics": []set{{}, {"Topic": "a b"}}})
	fresh("empty name", set{"Topic": ""})
	fresh("two dots", set{"Topic": ".."})
	fresh("name of 249 bytes", set{"Topic": strings.Repeat("a", 249)})
	fresh("name of 250 bytes", set{"Topic": strings.Repeat("a", 250)})
	fresh("two leading underscores", set{"Topic": "__mine"})
	fresh("no partitions", set{"NumPartitions": 0})
	fresh("negative partitions", set{"NumPartitions": -2})
	fresh("a million partitions", set{"NumPartitions": 1_000_000, "ValidateOnly": true})
	fresh("no replicas", set{"ReplicationFactor": 0})
	fresh("more replicas than nodes", set{"ReplicationFactor": 3})
	assigned := func(node int32) set { return set{"ReplicaAssignment": []set{{"Replicas": []int32{node}}}} }
	fresh("assignment", assigned(1).with(defaults))
	fresh("assignment and counts", assigned(1))
	fresh("assignment to an unknown node", assigned(99).with(defaults))
	fresh("unknown setting", setting("nonsense", "1"))
	fresh("null setting", setting("retention.ms", nil))
	fresh("setting is no number", setting("retention.ms", "soon"))
	fresh("setting out of range", setting("retention.ms", "-2"))
	fresh("unknown cleanup policy", setting("cleanup.policy", "shred"))
	fresh("both cleanup policies", setting("cleanup.policy", "compact,delete"))
	fresh("segment size", setting("segment.bytes", "52428800"))
	fresh("append time", setting("message.timestamp.type", "LogAppendTime"))

	grow := b.api(kmsg.CreatePartitions, 3, set{"Topic": b.topic("growing", nil), "Count": 2, "TimeoutMillis": timeoutMillis})
	grow.ask("validate only", set{"ValidateOnly": true})
	grow.ask("valid", nil)
	grow.ask("same count", nil)
	grow.ask("fewer", set{"Count": 1})
	grow.ask("negative", set{"Count": -1})
	grow.ask("unknown topic", set{"Topic": "missing"})
	grow.ask("invalid name", set{"Topic": "a b"})
	grow.ask("named twice", set{"Count": 3, "Topics": []set{{}, {}}})
	grow.ask("assignment to an unknown node", set{"Count": 3, "Assignment": []set{{"Replicas": []int32{99}}}})
}

func describing(b *broker) {
	metadata := b.api(kmsg.Metadata, 12, set{"Topic": b.topic("described", nil)})
	valid := metadata.ask("valid", nil).(*kmsg.MetadataResponse)
	metadata.ask("version 0", set{"Version": 0})
	metadata.ask("future version", set{"Version": 99})
	metadata.ask("no topics", set{"Topics": []set{}})
	metadata.ask("named twice", set{"Topics": []set{{}, {}}})
	metadata.ask("unknown topic", set{"Topic": "missing"})
	metadata.ask("topic that was only validated", set{"Topic": "validate-only"})
	metadata.ask("automatic creation is off", set{"Topic": "missing", "AllowAutoTopicCreation": true})
	metadata.ask("invalid name", set{"Topic": "a b"})
	metadata.ask("by id", set{"Topic": nil, "TopicID": valid.Topics[0].TopicID})
	metadata.ask("unknown id", set{"Topic": nil, "TopicID": [16]byte{7}})
}

func configuring(b *broker) {
	topic := set{"ResourceType": kmsg.ConfigResourceTypeTopic, "ResourceName": b.topic("configured", nil)}
	node := func(name string) set { return set{"ResourceType": kmsg.ConfigResourceTypeBroker, "ResourceName": name} }
	describe := b.api(kmsg.DescribeConfigs, 4, topic)
	replace := b.api(kmsg.AlterConfigs, 2, topic.with(setting("retention.ms", "86400000")))
	alter := b.api(kmsg.IncrementalAlterConfigs, 1, replace.valid)
	for _, each := range []api{describe, replace, alter} {
		each.ask("valid", nil)
		each.ask("unknown topic", set{"ResourceName": "missing"})
		each.ask("invalid name", set{"ResourceName": "a b"})
		each.ask("unknown resource type", set{"ResourceType": 99})
	}
	describe.ask("unknown setting", set{"ConfigNames": []string{"nonsense"}})
	describe.ask("broker", node("1"))
	describe.ask("defaults of brokers", node(""))
	describe.ask("broker id is no number", node("one"))
	for _, each := range []api{replace, alter} {
		each.ask("validate only", set{"ValidateOnly": true})
		each.ask("unknown setting", setting("nonsense", "1"))
		each.ask("setting is no number", setting("retention.ms", "soon"))
		each.ask("null setting", setting("retention.ms", nil))
		each.ask("setting named twice", set{"Name": "retention.ms", "Value": "86400000", "Configs": []set{{}, {}}})
		each.ask("broker", node("").with(setting("log.retention.ms", "86400000")).with(set{"ValidateOnly": true}))
	}
	alter.ask("topic named twice", set{"Resources": []set{{}, {}}})
	alter.ask("delete", set{"Op": kmsg.IncrementalAlterConfigOpDelete})
	alter.ask("append to a number", set{"Op": kmsg.IncrementalAlterConfigOpAppend})
	alter.ask("append to a list", setting("cleanup.policy", "compact").with(set{"Op": kmsg.IncrementalAlterConfigOpAppend}))
	alter.ask("unknown operation", set{"Op": 9})
}

func deleting(b *broker) {
	topic := b.topic("doomed", nil)
	remove := b.api(kmsg.DeleteTopics, 5, set{"TopicNames": []string{topic}, "TimeoutMillis": timeoutMillis})
	remove.ask("named twice", set{"TopicNames": []string{topic, topic}})
	remove.ask("valid", nil)
	remove.ask("unknown topic", nil)
	remove.ask("invalid name", set{"TopicNames": []string{"a b"}})
}
