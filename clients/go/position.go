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
	// Horizons has the tombstone horizon of each partition in which it exceeds the offset, or is nil. Compaction had dropped the
	// tombstones before it when the reader came there, so the reader misses only later ones. The text is then "7:0=120~500,1=88".
	Horizons map[int32]int64
}

// set keeps the horizon only while it matters.
func (p *Position) set(partition int32, offset, horizon int64) {
	p.Offsets[partition] = offset
	switch {
	case horizon > offset && p.Horizons == nil:
		p.Horizons = map[int32]int64{partition: horizon}
	case horizon > offset:
		p.Horizons[partition] = horizon
	case p.Horizons != nil:
		if delete(p.Horizons, partition); len(p.Horizons) == 0 {
			p.Horizons = nil
		}
	}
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
		right, suffix, hasHorizon := strings.Cut(right, "~")
		partition, partitionErr := strconv.ParseUint(left, 10, 31)
		offset, offsetErr := strconv.ParseUint(right, 10, 63)
		if partitionErr != nil || offsetErr != nil || int32(partition) <= last {
			return Position{}, malformed
		}
		horizon, err := strconv.ParseUint(suffix, 10, 63)
		if hasHorizon && (err != nil || horizon <= offset) {
			return Position{}, malformed
		}
		last = int32(partition)
		position.set(last, int64(offset), int64(horizon))
	}
	return position, nil
}

// String returns the text to save.
func (p Position) String() string {
	var entries []string
	for _, partition := range slices.Sorted(maps.Keys(p.Offsets)) {
		entry := fmt.Sprintf("%d=%d", partition, p.Offsets[partition])
		if horizon := p.Horizons[partition]; horizon > max(p.Offsets[partition], 0) {
			entry += fmt.Sprintf("~%d", horizon)
		}
		entries = append(entries, entry)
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
