package session

import (
	"slices"
	"time"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// Signal says why a running job should stop.
type Signal string

// The signals.
const (
	Stopping Signal = "the member stops"
	Revoked  Signal = "the partition moves to another member"
	Lost     Signal = "the partition or the lease may be another member's"
	Overdue  Signal = "the handler has reached the extension limit"
)

func (s Signal) Error() string { return "kelda: " + string(s) }

// Job is the work of one call of a handler. It must come back to [Session.Finish].
type Job struct {
	// Items has at least one record. In LOG mode, all are of one partition.
	Items []Item
	// Epoch is that of the partition in LOG mode.
	Epoch uint64
	// OnSignal, if the caller sets it, is called once for each signal.
	OnSignal func(Signal)
	// Took is how long the handler ran. The caller sets it.
	Took time.Duration

	// single is the memory of Items while that has one record.
	single    [1]Item
	startedAt time.Time
	signals   []Signal
	// owned is its partition in LOG mode, also after that is lost.
	owned *owned
}

// Item is a record of a job.
type Item struct {
	// Record is the record. The handler may change its content.
	Record *keldav1.ConsumedRecord

	place
	lease    *lease
	sequence sequence
	bytes    int
}

// Verdict is the decision about a job.
type Verdict struct {
	// Action is ACK, NACK, REJECT, or RELEASE for a job that a signal has interrupted. In LOG mode, NACK and REJECT stop the session.
	Action keldav1.SettleAction
	// Detail says why, for the dead letter.
	Detail string
	// Duration counts if HasDuration is set. It is the delay of a nack, or the length of an extension.
	Duration    time.Duration
	HasDuration bool

	isOfBatch bool
}

// Topic returns the topic of the record.
func (i Item) Topic() string { return i.topic }

// Partition returns the partition of the record.
func (i Item) Partition() int32 { return i.partition }

// IsExcused reports whether the job was told to stop through no fault of its own.
func (j *Job) IsExcused() bool { return len(j.signals) > 0 && !j.has(Overdue) }

// isAbandoned reports whether the job runs on although its records go to other members.
func (j *Job) isAbandoned() bool { return j.has(Overdue) || j.has(Lost) }

func (j *Job) has(s Signal) bool { return slices.Contains(j.signals, s) }

// signal does nothing for nil.
func (j *Job) signal(s Signal) {
	if j == nil || j.has(s) {
		return
	}
	j.signals = append(j.signals, s)
	if j.OnSignal != nil {
		j.OnSignal(s)
	}
}

func (j *Job) nextOffset() int64 { return j.Items[len(j.Items)-1].Record.GetOffset() + 1 }
