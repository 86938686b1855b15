package kelda

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Position says where a [Reader] goes on. Its text, such as "7:0=120,1=88", is the same in the clients of all languages.
type Position struct {
	// TopicID tells the topic from a later one of the same name, in which the offsets mean nothing.
	TopicID uint64
	// Offsets has the offset of the next record for each partition.
	Offsets map[int32]int64
}

// ParsePosition parses the result of [Position.String]. Any other text fails with the code InvalidArgument.
func ParsePosition(text string) (Position, error) {
	malformed := invalid("%q is no position; one looks like 7:0=120,1=88", text)
	id, list, found := strings.Cut(text, ":")
	topicID, err := strconv.ParseUint(id, 10, 64)
	if !found || err != nil {
		return Position{}, malformed
	}
	position := Position{TopicID: topicID, Offsets: map[int32]int64{}}
	last := int32(-1)
	for entry := range strings.SplitSeq(list, ",") {
		left, right, _ := strings.Cut(entry, "=")
		partition, partitionErr := strconv.ParseUint(left, 10, 31)
		offset, offsetErr := strconv.ParseUint(right, 10, 63)
		if partitionErr != nil || offsetErr != nil || int32(partition) <= last {
			return Position{}, malformed
		}
		last = int32(partition)
		position.Offsets[last] = int64(offset)
	}
	return position, nil
}

// String returns the text to save.
func (p Position) String() string {
	var entries []string
	for _, partition := range slices.Sorted(maps.Keys(p.Offsets)) {
		entries = append(entries, fmt.Sprintf("%d=%d", partition, p.Offsets[partition]))
	}
	return fmt.Sprintf("%d:%s", p.TopicID, strings.Join(entries, ","))
}

// MarshalText implements [encoding.TextMarshaler] with [Position.String].
func (p Position) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler] with [ParsePosition].
func (p *Position) UnmarshalText(text []byte) error {
	parsed, err := ParsePosition(string(text))
	if err == nil {
		*p = parsed
	}
	return err
}
