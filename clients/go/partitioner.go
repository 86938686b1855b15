package kelda

import "encoding/binary"

// PartitionForKey returns the partition of a key in a topic with so many partitions; fewer than 1 count as 1. Brokers, all
// clients, and Kafka's default partitioner agree on it.
func PartitionForKey(key []byte, partitionCount int32) int32 {
	return int32(murmur2(key)&0x7fffffff) % max(partitionCount, 1)
}

// murmur2 is MurmurHash2 with Kafka's seed.
func murmur2(key []byte) uint32 {
	const seed, multiplier = 0x9747b28c, 0x5bd1e995
	hash := seed ^ uint32(len(key))
	for ; len(key) >= 4; key = key[4:] {
		mixed := binary.LittleEndian.Uint32(key) * multiplier
		mixed ^= mixed >> 24
		hash = hash*multiplier ^ mixed*multiplier
	}
	if len(key) > 0 {
		for i, b := range key {
			hash ^= uint32(b) << (8 * i)
		}
		hash *= multiplier
	}
	hash ^= hash >> 13
	hash *= multiplier
	return hash ^ hash>>15
}
