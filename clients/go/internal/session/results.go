package session

import (
	"slices"

	"github.com/kelda-io/kelda/clients/go/internal/outputs"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// A transaction takes no further job beyond these. No handler starts while twice as much waits.
const (
	transactionRecords = 1000
	transactionBytes   = 4 << 20
)

// results has the finished jobs whose outputs wait for a transaction.
//
// One transaction is under way at a time, which keeps the order of a partition, and lets the next one fill. It needs no
// idempotency key: the broker refuses input that is already settled.
type results struct {
	waiting []finished
	// The transaction under way has the first sentCount jobs, and the next one at most jobsMax.
	sentCount, jobsMax int
	records, bytes     int
	// After a failure, a later commit would pass records whose outputs are not stored.
	hasFailed bool
}

type finished struct {
	*Job
	outputs []outputs.Output
	// bytes includes the records of the job, which stay in memory.
	bytes int
}

// FinishWith takes the outputs of a job, and keeps the job. Its lease or partition is held until their transaction has ended.
func (s *Session) FinishWith(job *Job, all []outputs.Output) {
	s.backlog.finish(job)
	if s.isLog() {
		job.owned.running = nil
		s.changes.isDue = s.changes.isDue || len(job.signals) > 0
	} else {
		s.pace.measure(job, true)
	}
	if s.results.push(job, all); s.results.hasFailed {
		s.AbandonResults()
	}
}

// Transaction returns the next transaction, or nil. One of the six methods below must take its result.
func (s *Session) Transaction() *keldav1.TransactRequest {
	if s.results.sentCount > 0 || len(s.results.waiting) == 0 {
		return nil
	}
	return s.request(s.results.seal())
}

// Transacted takes note that the input of the transaction is settled.
func (s *Session) Transacted() {
	r := &s.results
	for ; r.sentCount > 0; r.sentCount-- {
		if job := r.pop(); s.isLog() {
			s.partitions.transacted(job)
		} else {
			for _, item := range job.Items {
				s.leases.forget(item.lease, item.Record.GetOffset())
			}
		}
	}
	r.jobsMax = min(2*r.jobsMax, transactionRecords)
}

// RepeatTransaction leaves the jobs of the transaction to the next one.
func (s *Session) RepeatTransaction() { s.results.sentCount = 0 }

// HalveTransaction finds the job at fault after a refusal, and a size that fits. With only one job, it reports false and does nothing.
func (s *Session) HalveTransaction() bool {
	r := &s.results
	if r.sentCount == 1 {
		return false
	}
	r.jobsMax, r.sentCount = r.sentCount/2, 0
	return true
}

// UntraceTransaction lets the oldest job go again without the traces that its outputs have inherited. If they have none, it
// reports false and does nothing.
func (s *Session) UntraceTransaction() (hadTrace bool) {
	all := s.results.waiting[0].outputs
	for i := range all {
		hadTrace = all[i].Untrace() || hadTrace
	}
	if hadTrace {
		s.results.sentCount = 0
	}
	return hadTrace
}

// Refused drops the outputs of the oldest job, and returns that. In a queue, its records get the verdict.
func (s *Session) Refused(verdict Verdict) *Job {
	job := s.results.pop()
	if s.results.sentCount = 0; !s.isLog() {
		s.leases.finish(job, verdict)
	}
	return job
}

// AbandonResults stops the session, and drops all outputs, also those that are still to come.
func (s *Session) AbandonResults() {
	s.Stop()
	s.results.hasFailed = true
	for len(s.results.waiting) > 0 {
		s.Refused(Verdict{Action: keldav1.SettleAction_SETTLE_ACTION_RELEASE})
	}
}

func (s *Session) request(jobs []finished) *keldav1.TransactRequest {
	type source struct {
		place
		epoch uint64
		lease *lease
	}
	inputs := map[source][]int64{}
	var all []outputs.Output
	for _, job := range jobs {
		all = append(all, job.outputs...)
		for _, item := range job.Items {
			from := source{item.place, job.Epoch, item.lease}
			inputs[from] = append(inputs[from], item.Record.GetOffset())
		}
	}
	request := &keldav1.TransactRequest{}
	request.Appends, _ = outputs.Join(all, true)
	for from, offsets := range inputs {
		if slices.Sort(offsets); s.isLog() {
			request.Commits = append(request.Commits, &keldav1.TransactCommit{
				Group: s.hello.Group, ResumeToken: s.hello.ResumeToken, Topic: from.topic, Partition: from.partition,
				Epoch: from.epoch, FromOffset: offsets[0], Offset: offsets[len(offsets)-1] + 1,
			})
		} else {
			request.Acks = append(request.Acks, &keldav1.TransactAck{
				Group: s.hello.Group, ResumeToken: s.hello.ResumeToken, Topic: from.topic, Partition: from.partition,
				LeaseId: from.lease.id, Ranges: rangesOf(offsets),
			})
		}
	}
	return request
}

func (r *results) isFull() bool {
	return r.records >= 2*transactionRecords || r.bytes >= 2*transactionBytes
}

func (r *results) holds(o *owned) bool {
	return slices.ContainsFunc(r.waiting, func(f finished) bool { return f.owned == o })
}

func (r *results) push(job *Job, all []outputs.Output) {
	f := finished{Job: job, outputs: all}
	for _, output := range all {
		f.bytes += output.Size()
	}
	for _, item := range job.Items {
		f.bytes += item.bytes
	}
	r.waiting = append(r.waiting, f)
	r.records += len(job.Items)
	r.bytes += f.bytes
}

func (r *results) pop() *Job {
	f := r.waiting[0]
	r.waiting[0] = finished{}
	r.waiting = r.waiting[1:]
	r.records -= len(f.Items)
	r.bytes -= f.bytes
	return f.Job
}

// seal chooses the jobs of the next transaction.
func (r *results) seal() []finished {
	var records, bytes int
	for _, f := range r.waiting[:min(len(r.waiting), r.jobsMax)] {
		records, bytes = records+len(f.Items), bytes+f.bytes
		if r.sentCount > 0 && (records > transactionRecords || bytes > transactionBytes) {
			break
		}
		r.sentCount++
	}
	return r.waiting[:r.sentCount]
}
