// Package outputs joins the records of a transaction into appends.
package outputs

import (
	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

const (
	// appendBytes keeps an append well below the default limit of a batch, unless it has only one record.
	appendBytes = 512 << 10
	// overheadBytes counts for each output, so that the limits of bytes also bound the number of empty records.
	overheadBytes = 32
	// ByKey stands for the partition that the key of a record chooses.
	ByKey = -1
)

// Destination is common to the records of an append.
type Destination struct {
	Topic     string
	Partition int32
}

// Output is an encoded record for a topic.
type Output struct {
	Destination
	Record *keldav1.LogRecord
}

// Size returns the bytes that the output counts for.
func (o Output) Size() int { return proto.Size(o.Record) + overheadBytes }

// Join returns the appends, and the indexes of the outputs of each.
func Join(all []Output) (appends []*keldav1.TransactAppend, indexes [][]int) {
	type open struct{ index, bytes int }
	last := map[Destination]*open{}
	for i, output := range all {
		size, o := output.Size(), last[output.Destination]
		if o == nil || o.bytes+size > appendBytes {
			o = &open{index: len(appends)}
			last[output.Destination] = o
			appends, indexes = append(appends, &keldav1.TransactAppend{Topic: output.Topic}), append(indexes, nil)
			if output.Partition != ByKey {
				appends[o.index].Partition = proto.Int32(output.Partition)
			}
		}
		appends[o.index].Records = append(appends[o.index].Records, output.Record)
		indexes[o.index] = append(indexes[o.index], i)
		o.bytes += size
	}
	return appends, indexes
}
