package kelda

import (
	"reflect"
	"testing"
	"time"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

func recordsAt(offset int64, records ...Record) *keldav1.ConsumeRecords {
	return &keldav1.ConsumeRecords{Batches: []*keldav1.StoredBatch{{BaseOffset: offset, AppendTimeMs: offset, Batch: must(Pack(records, CompressionNone))}}}
}

func TestTheRecordsOfAStepLastUntilTheNextIsTakenAndHaveNothingOfEarlierOnes(t *testing.T) {
	var got, want, reading []Record
	p := progress{cursors: map[int32]*cursor{0: {stop: 100}}, emit: func(s step) bool {
		got, reading = append(got, reading...), s.records
		return true
	}}
	for i := range 9 {
		record := Record{Value: []byte{byte(i)}}
		if i%3 == 0 {
			record.Key, record.Headers = []byte("k"), []Header{{"h", record.Value}}
		}
		// A repeat makes no step.
		for range 1 + i%2 {
			equal(t, p.records(recordsAt(int64(i), record)), nil)
		}
		record.Timestamp = time.UnixMilli(int64(i))
		want = append(want, record)
	}
	equal(t, reflect.DeepEqual(append(got, reading...), want), true)
}

func TestAReaderAllocatesNothingForTheRecordsOfABatch(t *testing.T) {
	message, c := recordsAt(0, make([]Record, 100)...), &cursor{stop: 100}
	p := progress{cursors: map[int32]*cursor{0: c}, emit: func(step) bool { return true }}
	equal(t, testing.AllocsPerRun(100, func() {
		c.next = 0
		equal(t, p.records(message), nil)
	}), 0)
}
