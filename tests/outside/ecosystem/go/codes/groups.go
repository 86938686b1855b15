package main

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const subscribed = "subscribed"

// group has valid requests about one consumer group.
type group struct{ join, sync, heartbeat, leave, commit, offsets, forget, describe, remove api }

func (b *broker) group(name string) group {
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{subscribed}}
	assignment := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: subscribed, Partitions: []int32{0}}}}
	return group{
		join: b.api(kmsg.JoinGroup, 7, set{
			"Group": name, "SessionTimeoutMillis": 60_000, "RebalanceTimeoutMillis": 60_000, "ProtocolType": "consumer",
			"Protocols": []set{{}}, "Name": "range", "Metadata": subscription.AppendTo(nil),
		}),
		sync: b.api(kmsg.SyncGroup, 5, set{
			"Group": name, "ProtocolType": "consumer", "Protocol": "range",
			"GroupAssignment": []set{{}}, "MemberAssignment": assignment.AppendTo(nil),
		}),
		heartbeat: b.api(kmsg.Heartbeat, 4, set{"Group": name}),
		leave:     b.api(kmsg.LeaveGroup, 4, set{"Group": name, "Members": []set{{}}}),
		commit:    b.api(kmsg.OffsetCommit, 8, set{"Group": name, "Topic": subscribed, "Offset": 2}),
		offsets:   b.api(kmsg.OffsetFetch, 7, set{"Group": name, "Topic": subscribed, "Partitions": []int32{0}}),
		forget:    b.api(kmsg.OffsetDelete, 0, set{"Group": name, "Topic": subscribed}),
		describe:  b.api(kmsg.DescribeGroups, 5, set{"Groups": []string{name}}),
		remove:    b.api(kmsg.DeleteGroups, 2, set{"Groups": []string{name}}),
	}
}

func (b *broker) findCoordinator() api {
	return b.api(kmsg.FindCoordinator, 3, set{"CoordinatorKey": "any"})
}

func memberID(joined kmsg.Response) set {
	return set{"MemberID": joined.(*kmsg.JoinGroupResponse).MemberID}
}

func member(joined kmsg.Response) set {
	return memberID(joined).with(set{"Generation": joined.(*kmsg.JoinGroupResponse).Generation})
}

// asMember sends the three requests that carry a generation.
func (g group) asMember(name string, member set) {
	for _, each := range []api{g.heartbeat, g.commit, g.sync} {
		each.ask(name, member)
	}
}

func joining(b *broker) {
	b.filled(subscribed)
	find := b.findCoordinator()
	find.ask("valid", nil)
	find.ask("version 0", set{"Version": 0})
	find.ask("empty name", set{"CoordinatorKey": ""})
	find.ask("unknown type", set{"CoordinatorType": 9})
	// Kafka accepts any heartbeat while its coordinator loads.
	b.group("missing").describe.await("NONE", nil)

	stranger := set{"MemberID": "stranger"}
	for _, absent := range [][2]string{{"unknown group", "missing"}, {"empty group name", ""}} {
		name, g := absent[0], b.group(absent[1])
		g.asMember(name, stranger.with(set{"Generation": 1}))
		g.leave.ask(name, stranger)
		for _, each := range []api{g.offsets, g.forget, g.describe, g.remove} {
			each.ask(name, nil)
		}
		g.join.ask(name, stranger)
	}
	join := b.group("refusing").join
	join.ask("space in the group name", set{"Group": "a b"})
	join.ask("session of 1 ms", set{"SessionTimeoutMillis": 1})
	join.ask("session of a day", set{"SessionTimeoutMillis": 86_400_000})
	join.ask("no protocol type", set{"ProtocolType": ""})
	join.ask("no protocols", set{"Protocols": []set{}})
	join.ask("version 0", set{"Group": "old", "Version": 0})
	join.ask("opaque protocol", set{"Group": "opaque", "Version": 3, "ProtocolType": "connect", "Metadata": "?"})
}

func membership(b *broker) {
	g := b.group("members")
	id := memberID(g.join.ask("no member id", nil))
	first := member(g.join.ask("valid", id))
	g.describe.ask("before the assignment", nil)
	g.sync.ask("other protocol", first.with(set{"Protocol": "sticky"}))
	g.sync.ask("other protocol type", first.with(set{"ProtocolType": "connect"}))
	g.asMember("before the assignment", first)
	g.asMember("stable", first)
	g.describe.ask("stable", nil)
	list := b.api(kmsg.ListGroups, 4, nil)
	list.ask("stable", set{"StatesFilter": []string{"Stable"}})
	list.ask("state in lower case", set{"StatesFilter": []string{"stable"}})
	list.ask("unknown state", set{"StatesFilter": []string{"nonsense"}})

	stranger := set{"MemberID": "stranger"}
	g.asMember("future generation", first.with(set{"Generation": 99}))
	g.asMember("unknown member", first.with(stranger))
	g.join.ask("unknown member", stranger)
	g.leave.ask("unknown member", stranger)
	g.leave.ask("unknown member in version 0", stranger.with(set{"Version": 0}))
	g.join.ask("other protocol", set{"Name": "sticky"})
	g.join.ask("other protocol type", set{"ProtocolType": "connect"})
	g.commit.ask("from outside a group with members", nil)
	g.forget.ask("subscribed topic", nil)
	g.forget.ask("other topic", set{"Topic": "empty"})
	g.remove.ask("with members", nil)

	second := memberID(g.join.ask("second member without id", nil))
	waiting := g.join.send(second)
	g.heartbeat.await("REBALANCE_IN_PROGRESS", first)
	g.asMember("during a rebalance", first)
	g.describe.ask("during a rebalance", nil)
	again := member(g.join.ask("again", id))
	_, summary := waiting()
	g.join.record("second member", summary)
	g.sync.ask("assignment omits a member", again)
	g.sync.ask("omitted member", again.with(second))
	g.asMember("old generation", first)
	g.leave.ask("two members and a stranger", set{"Members": []set{id, second, stranger}})
	g.asMember("after leaving", again)
	g.describe.ask("empty", nil)
	g.offsets.ask("after all have left", nil)
	g.remove.ask("valid", nil)
	g.offsets.ask("deleted group", nil)
}

func staticMembers(b *broker) {
	g, instance := b.group("static"), set{"InstanceID": "one"}
	old := g.join.ask("static member", instance)
	g.sync.ask("static member", member(old).with(instance))
	successor := member(g.join.ask("static member restarts", instance))
	g.describe.ask("static member has restarted", nil)
	g.asMember("restarted static member", successor.with(instance))
	g.asMember("replaced static member", member(old).with(instance))
	g.asMember("unknown instance", successor.with(set{"InstanceID": "two"}))
	g.join.ask("replaced static member", memberID(old).with(instance))
	g.leave.ask("replaced static member", memberID(old).with(instance))
	g.leave.ask("unknown instance", set{"InstanceID": "two"})
	g.leave.ask("by instance", instance)
}

func committing(b *broker) {
	g := b.group("standalone")
	stored := func(name string, changes set) {
		g.commit.ask(name, changes)
		g.offsets.ask(name, nil)
	}
	stored("without members", nil)
	stored("lower offset", set{"Offset": 1})
	stored("beyond the end", set{"Offset": 99})
	stored("offset -1", set{"Offset": -1})
	stored("metadata of 4096 bytes", set{"Metadata": strings.Repeat("a", 4096)})
	stored("metadata of 4097 bytes", set{"Offset": 3, "Metadata": strings.Repeat("a", 4097)})
	stored("commit in version 2", set{"Version": 2})
	misaddressed(g.commit)
	g.describe.ask("only offsets", nil)
	g.offsets.ask("version 1", set{"Version": 1})
	g.offsets.ask("all topics", set{"Topics": nil})
	g.offsets.ask("no topics", set{"Topics": []set{}})
	g.offsets.ask("require stable", set{"RequireStable": true})
	g.offsets.ask("unknown topic", set{"Topic": "missing"})
	g.offsets.ask("invalid name", set{"Topic": "a b"})
	g.offsets.ask("unknown partition", set{"Partitions": []int32{9}})
	g.commit.ask("second topic", set{"Topic": "empty", "Offset": 0})
	g.forget.ask("valid", nil)
	g.offsets.ask("deleted offset", nil)
	misaddressed(g.forget)
}
