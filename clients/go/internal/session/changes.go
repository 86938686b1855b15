package session

import (
	"cmp"
	"slices"
)

// Change is the work of one callback: partitions that the member has gained, or that it no longer processes.
type Change struct {
	// IsGain tells the two apart.
	IsGain bool
	// Partitions are in order of topic and number.
	Partitions []Changed
}

// Changed is a partition of a [Change].
type Changed struct {
	Topic     string
	Partition int32
	Epoch     uint64
	Lost      bool
}

// changes keeps the program's view of the partitions in step with the member's. It compares the two and queues no events, so
// nothing piles up behind a slow callback.
type changes struct {
	// told has the partitions from the start of their gain to the end of their loss.
	told    map[place]*owned
	running *Change
	// isDue spares the comparison while only records flow.
	isDue bool
}

// ReportChanges makes a partition wait for [Session.FinishChange] before its first job, and before it is given up.
func (s *Session) ReportChanges() { s.changes.told = map[place]*owned{} }

// StartChange returns the next change, or nil. Only one runs at a time. A loss comes after the last job of its partition.
func (s *Session) StartChange() *Change {
	c := &s.changes
	if c.told == nil || c.running != nil || !c.isDue {
		return nil
	}
	change := &Change{}
	for at, o := range c.told {
		if isLost := s.partitions.owned[at] != o; o.running == nil && (isLost || o.isRevoked || s.isStopped) {
			o.isPrepared = false
			change.Partitions = append(change.Partitions, Changed{at.topic, at.partition, o.epoch, isLost})
		}
	}
	if change.IsGain = len(change.Partitions) == 0; change.IsGain && !s.isStopped {
		for at, o := range s.partitions.owned {
			if c.told[at] == nil && !o.isRevoked {
				c.told[at] = o
				change.Partitions = append(change.Partitions, Changed{at.topic, at.partition, o.epoch, false})
			}
		}
	}
	if c.isDue = len(change.Partitions) > 0; !c.isDue {
		return nil
	}
	slices.SortFunc(change.Partitions, func(a, b Changed) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	c.running = change
	return change
}

// FinishChange notes that the callback of the running change has returned.
func (s *Session) FinishChange() {
	c := &s.changes
	for _, changed := range c.running.Partitions {
		if at := (place{changed.Topic, changed.Partition}); c.running.IsGain {
			c.told[at].isPrepared = true
		} else {
			delete(c.told, at)
		}
	}
	c.running = nil
}

func (s *Session) isPrepared(at place) bool {
	return s.changes.told == nil || s.partitions.owned[at].isPrepared
}
