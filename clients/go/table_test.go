package kelda

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// playedTable is a table whose broker a test plays step by step.
type playedTable struct {
	*Table
	// script takes the messages and the errors of its streams, and bounds the responses to Sync.
	script chan any
	bounds chan *keldav1.PartitionOffset
}

func playTable(t *testing.T, end int64, options ...ClientOption) playedTable {
	script, bounds := make(chan any, 10), make(chan *keldav1.PartitionOffset)
	client := (&broker{
		consume: func(_ *keldav1.ConsumeRequest, s keldav1.ConsumeService_ConsumeServer) error {
			for {
				select {
				case next := <-script:
					if err, isError := next.(error); isError {
						return err
					}
					_ = s.SendMsg(next)
				case <-s.Context().Done():
					return nil
				}
			}
		},
		offsets: func() *keldav1.ListOffsetsResponse {
			return &keldav1.ListOffsetsResponse{TopicId: 7, Offsets: []*keldav1.PartitionOffset{<-bounds}}
		},
	}).client(t, options...)
	t.Cleanup(func() { close(bounds) })
	script <- started(0, end, 60_000)
	return playedTable{must(client.NewTable(t.Context(), "t")), script, bounds}
}

// send sends "k=v" as a value, "k" as a tombstone, and "=v" without a key.
func (p playedTable) send(offset int64, changes ...string) {
	records := make([]Record, len(changes))
	for i, change := range changes {
		key, value, _ := strings.Cut(change, "=")
		records[i] = Record{Key: append([]byte(nil), key...), Value: append([]byte(nil), value...)}
	}
	p.script <- &keldav1.ConsumeResponse{Event: &keldav1.ConsumeResponse_Records{Records: recordsAt(offset, records...)}}
}

func (p playedTable) text() string {
	all := map[string]string{}
	for entry, err := range p.All() {
		all[string(must(entry, err).Key)] = fmt.Sprintf("%s@%d", entry.Value, entry.Revision)
	}
	return fmt.Sprint(all)
}

func (p playedTable) sync(t *testing.T, logStart, end int64) chan error {
	result := background(func() error { return p.Sync(t.Context()) })
	p.bounds <- &keldav1.PartitionOffset{LogStartOffset: logStart, EndOffset: end}
	return result
}

func TestATableIsCurrentOnlyWhileItIsConnectedAndHasCaughtUp(t *testing.T) {
	p := playTable(t, 5)
	p.send(0, "a=1", "b=1", "=1")
	until(t, func() bool { return must(p.Len()) == 2 })
	equal(t, p.IsCurrent(), false)
	p.send(3, "a=2", "b")
	until(t, p.IsCurrent)
	p.script <- errCut
	until(t, func() bool { return !p.IsCurrent() })
	p.script <- started(5, 7, 60_000)
	p.send(5, "c=3")
	until(t, func() bool { return must(p.Len()) == 2 })
	equal(t, p.IsCurrent(), false)
	p.send(6, "d=4")
	until(t, p.IsCurrent)
	equal(t, p.text(), "map[a:2@3 c:3@5 d:4@6]")
}

func TestAPassDuringTheReadingMovesTheEndThatATableMustReach(t *testing.T) {
	p, message := playTable(t, 2), sparseAt(0, 1)
	message.GetRecords().EndOffset = 4
	p.script <- message
	p.send(2, "b=1")
	until(t, func() bool { return must(p.Len()) == 1 })
	equal(t, p.IsCurrent(), false)
	p.send(3, "a=2")
	until(t, p.IsCurrent)
}

func TestATableDropsTheEntriesThatRetentionHasDeleted(t *testing.T) {
	p := playTable(t, 0)
	synced := p.sync(t, 2, 4)
	p.send(0, "a=1", "b=1", "c=1", "a=2")
	is(t, await(t, synced), nil)
	equal(t, p.text(), "map[a:2@3 c:1@2]")
	heartbeat := &keldav1.ConsumeHeartbeat{Positions: []*keldav1.PartitionPosition{{NextOffset: 4, LogStartOffset: 3}}}
	p.script <- &keldav1.ConsumeResponse{Event: &keldav1.ConsumeResponse_Heartbeat{Heartbeat: heartbeat}}
	until(t, func() bool { return p.text() == "map[a:2@3]" })
}

func TestAnOutdatedTableReadsItsTopicAgainAndASyncAsksForTheNewEnd(t *testing.T) {
	log := captureLog(t)
	for _, reason := range []Reason{ErrDeletionsMissed, ErrOffsetOutOfRange, ErrTopicReplaced} {
		p := playTable(t, 2)
		p.send(0, "a=1", "b=1")
		synced := p.sync(t, 0, 100)
		p.script <- refusal(codes.OutOfRange, reason, 0).Err()
		p.bounds <- &keldav1.PartitionOffset{EndOffset: 1}
		equal(t, p.IsCurrent(), false)
		equal(t, p.text(), "map[a:1@0 b:1@1]")
		p.script <- started(0, 1, 60_000)
		p.send(0, "b=2")
		is(t, await(t, synced), nil)
		equal(t, p.text(), "map[b:2@0]")
	}
	equal(t, log.count("reads its topic again"), 3)
}

func TestAFinalErrorOrACloseEndsATableAndItsSync(t *testing.T) {
	log := captureLog(t)
	for want, end := range map[error]func(playedTable){
		ErrPermissionDenied: func(p playedTable) { p.script <- refusal(codes.PermissionDenied, ErrPermissionDenied, 0).Err() },
		ErrClosed:           func(p playedTable) { p.Close() },
	} {
		p := playTable(t, 0, WithTimeout(patience))
		synced, unanswered := p.sync(t, 0, 1), background(func() error { return p.Sync(t.Context()) })
		end(p)
		is(t, await(t, synced), want)
		is(t, await(t, unanswered), want)
		is(t, p.Err(), want)
		_, _, err := p.Get("a")
		is(t, err, want)
		is(t, errorOf(p.Len()), want)
		equal(t, p.IsCurrent(), false)
	}
	equal(t, log.count("the table has ended"), 1)
}
