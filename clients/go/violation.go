package kelda

import (
	"fmt"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// Violation is the first fault of a record that the schema of its topic refuses. [errors.As] finds it in an error that matches
// [ErrInvalidRecord].
type Violation struct {
	// Field is a path such as "items[2].sku". It is empty for the value as a whole.
	Field string
	// Rule is the id of the rule, such as "string.min_len".
	Rule string
	// Cause is for people.
	Cause string
}

// Error returns field, cause and rule.
func (v *Violation) Error() string {
	if v.Field == "" {
		return fmt.Sprintf("%s (%s)", v.Cause, v.Rule)
	}
	return fmt.Sprintf("%s: %s (%s)", v.Field, v.Cause, v.Rule)
}

// invalidRecord is a record that was taken out of its batch. The index is that of its Delivery.
type invalidRecord struct {
	index int
	err   *Error
}

func violationError(told *keldav1.RecordViolation) *Error {
	v := &Violation{Field: told.GetField(), Rule: told.GetRule(), Cause: told.GetCause()}
	err := invalid("the record does not fit the schema: %v", v).because(v)
	err.Reason, err.Metadata = ErrInvalidRecord, map[string]string{"field": v.Field, "rule": v.Rule, "cause": v.Cause}
	return err
}

// removeInvalid takes out the records that an ack names. It reports false, and changes nothing, unless the ack names some of
// them in ascending order.
func (b *batch) removeInvalid(violations []*keldav1.RecordViolation) bool {
	kept := buffers.grow(nil, len(b.encoded))
	var removed []invalidRecord
	earlier, left := b.invalid, violations
	f, sentIndex := fields{rest: b.encoded}, int32(0)
	for index := range b.count + len(b.invalid) {
		if len(earlier) > 0 && earlier[0].index == index {
			removed, earlier = append(removed, earlier[0]), earlier[1:]
			continue
		}
		from := f.rest
		f.next()
		if len(left) > 0 && left[0].GetRecordIndex() == sentIndex {
			removed, left = append(removed, invalidRecord{index, violationError(left[0])}), left[1:]
		} else {
			kept = append(kept, from[:len(from)-len(f.rest)]...)
		}
		sentIndex++
	}
	if len(violations) == 0 || len(left) > 0 {
		return false
	}
	b.setEncoded(kept)
	b.count, b.invalid = b.count-len(violations), removed
	return true
}
