package kelda

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

const (
	// topicGrace is the time from the start to the first check. Programs that start together may still be creating their topics.
	topicGrace = 5 * time.Second
	// topicReminder is the time between checks. A topic may also be deleted later.
	topicReminder = 5 * time.Minute
	// prefixPageSize leaves room for the topics of dead letters, which a prefix does not match.
	prefixPageSize = 16
)

// watchTopics warns of the member's topics that do not exist, until ctx ends. The broker waits for them in silence.
func (r *memberRun) watchTopics(ctx context.Context) {
	for pause := r.client.topicGrace; r.client.sleep(ctx, pause) == nil; {
		pause = topicReminder
		if err := r.checkTopics(ctx); err != nil && err.Retryable {
			pause = r.client.topicGrace
		}
	}
}

// checkTopics makes only one attempt, since the member logs its outages by itself.
func (r *memberRun) checkTopics(ctx context.Context) *Error {
	ctx, cancel := context.WithTimeout(ctx, r.client.timeout)
	defer cancel()
	n, failure := r.client.nodes.pick(ctx, probeAgeMax)
	if failure != nil {
		return failure
	}
	route, failure := r.client.newRoute(ctx, n, mainLane)
	if failure != nil {
		return failure
	}
	defer route.cancel(nil)
	names, prefixes := r.config.hello.GetTopics().GetNames(), []string(nil)
	if len(names) == 0 {
		described, err := keldav1.NewGroupServiceClient(route.conn).DescribeGroup(route.ctx, &keldav1.DescribeGroupRequest{Group: r.config.hello.Group})
		if err != nil {
			return fromTransport(err)
		}
		group := described.GetGroup()
		names, prefixes = group.GetTopics().GetNames(), append(group.GetAddedPrefixes(), group.GetTopics().GetPrefix())
	}
	if failure = r.checkNames(route, names); failure != nil {
		return failure
	}
	return r.checkPrefixes(route, prefixes)
}

func (r *memberRun) checkNames(route *route, names []string) *Error {
	var missing []string
	for _, name := range names {
		if _, err := keldav1.NewTopicServiceClient(route.conn).GetTopic(route.ctx, &keldav1.GetTopicRequest{Name: name}); err == nil {
			continue
		} else if failure := fromTransport(err); failure.Reason == ErrUnknownTopic {
			missing = append(missing, name)
		} else if failure.Retryable {
			return failure
		}
	}
	if len(missing) > 0 {
		r.logger.Warn("kelda: a topic does not exist, and the member waits for it: check its name, or create it", "topic", strings.Join(missing, ","))
	}
	return nil
}

func (r *memberRun) checkPrefixes(route *route, prefixes []string) *Error {
	isMatch := func(topic *keldav1.Topic) bool { return !strings.HasSuffix(topic.GetName(), ".dlq") }
	for _, prefix := range prefixes {
		if prefix == "" {
			continue
		}
		page, err := keldav1.NewTopicServiceClient(route.conn).ListTopics(route.ctx, &keldav1.ListTopicsRequest{Prefix: prefix, PageSize: prefixPageSize})
		if err != nil {
			return fromTransport(err)
		}
		if page.GetNextPageToken() == "" && !slices.ContainsFunc(page.GetTopics(), isMatch) {
			r.logger.Warn("kelda: no topic has the prefix of the consumer group, and the member waits for one", "prefix", prefix)
		}
	}
	return nil
}
