package kelda

import (
	"context"
	"testing"
	"time"
)

func TestACallSucceedsIfAllNodesAreSlow(t *testing.T) {
	slow := &broker{statusDelay: probeTimeout + 200*time.Millisecond, call: func(context.Context) error { return nil }}
	client := connect(t, []string{slow.start(t), slow.start(t)}, WithTimeout(30*time.Second))
	is(t, client.Admin().DeleteTopic(t.Context(), "t"), nil)
}
