package main

import (
	"fmt"
	"reflect"
	"strings"
)

// The names that franz-go may have for a field, where they differ by more than case and underscores.
var aliases = map[string]string{
	"assignment":                    "MemberAssignment",
	"assignments":                   "GroupAssignment ReplicaAssignment Assignment",
	"auth_bytes":                    "SASLAuthBytes",
	"batch_index":                   "RelativeOffset",
	"broker_id":                     "NodeID",
	"broker_ids":                    "Replicas",
	"cluster_authorized_operations": "AuthorizedOperations",
	"committed_leader_epoch":        "LeaderEpoch",
	"committed_metadata":            "Metadata",
	"committed_offset":              "Offset",
	"config_operation":              "Op",
	"config_source":                 "Source",
	"configuration_keys":            "ConfigNames",
	"generation_id":                 "Generation",
	"group_id":                      "Group",
	"group_instance_id":             "InstanceID",
	"group_state":                   "State",
	"host_filter":                   "Host",
	"isr_nodes":                     "ISR",
	"key":                           "CoordinatorKey",
	"key_type":                      "CoordinatorType",
	"leader":                        "LeaderID",
	"leader_id":                     "Leader",
	"log_append_time_ms":            "LogAppendTime",
	"mechanisms":                    "SupportedMechanisms",
	"member_metadata":               "ProtocolMetadata",
	"metadata":                      "ProtocolMetadata",
	"name":                          "Topic",
	"partition_index":               "Partition",
	"partition_indexes":             "Partitions",
	"pattern_type":                  "ResourcePatternType",
	"pattern_type_filter":           "ResourcePatternType",
	"principal_filter":              "Principal",
	"protocol_data":                 "Protocol",
	"protocol_name":                 "Protocol",
	"rack_id":                       "Rack",
	"record_errors":                 "ErrorRecords",
	"records":                       "RecordBatches",
	"replica_nodes":                 "Replicas",
	"resource_name_filter":          "ResourceName",
	"resource_type_filter":          "ResourceType",
	"synonyms":                      "ConfigSynonyms",
	"throttle_time_ms":              "ThrottleMillis",
	"topic_authorized_operations":   "AuthorizedOperations",
	"transactional_id":              "TransactionID",
}

// tokens is the unread part of Rust's Debug text. Equal bytes alone would hide two swapped fields of one type.
type tokens []string

var punctuation = strings.NewReplacer("Some(", "", ")", "", ",", "", ":", "", "[", "[ ", "]", " ]")

func tokenize(text string) *tokens {
	t := tokens(strings.Fields(punctuation.Replace(text)))
	return &t
}

func (t *tokens) next() string {
	token := (*t)[0]
	*t = (*t)[1:]
	return token
}

// match compares the next value with v.
func (t *tokens) match(v reflect.Value) error {
	token := t.next()
	isNil := (v.Kind() == reflect.Pointer || v.Kind() == reflect.Slice) && v.IsNil()
	if token == "Secret" || token == "None" && isNil {
		return nil
	}
	var expected string
	switch v = reflect.Indirect(v); {
	case !v.IsValid():
		expected = "None"
	case v.Kind() == reflect.Struct && token != "]":
		return t.matchStruct(v)
	case token == "[":
		for i := range v.Len() {
			if err := t.match(v.Index(i)); err != nil {
				return err
			}
		}
		token, expected = t.next(), "]"
	case v.Type() == reflect.TypeFor[[]byte]():
		expected = fmt.Sprintf("b%q", v.Bytes())
	case v.Kind() == reflect.String:
		expected = fmt.Sprintf("%q", v.String())
	case v.CanInt():
		token, expected = strings.Replace(token, "NONE", "0", 1), fmt.Sprint(v.Int())
	default:
		expected = fmt.Sprint(v)
	}
	if token != expected {
		return fmt.Errorf("read %s, expected %s", token, expected)
	}
	return nil
}

// matchStruct also resets the fields that Kelda lacks. Unless they are tagged or of other versions, the bytes then differ.
func (t *tokens) matchStruct(v reflect.Value) error {
	kept := reflect.New(v.Type())
	kept.Interface().(interface{ Default() }).Default()
	t.next()
	for name := t.next(); name != "}"; name = t.next() {
		index := fieldIndex(v.Type(), name)
		if index < 0 {
			return fmt.Errorf("%s has no field %s: add an alias", v.Type(), name)
		}
		if err := t.match(v.Field(index)); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		kept.Elem().Field(index).Set(v.Field(index))
	}
	v.Set(kept.Elem())
	return nil
}

var spelling = strings.NewReplacer("_ms", "Millis", "_", "")

func fieldIndex(of reflect.Type, name string) int {
	for candidate := range strings.FieldsSeq(spelling.Replace(name) + " " + aliases[name]) {
		for i := range of.NumField() {
			if strings.EqualFold(of.Field(i).Name, candidate) {
				return i
			}
		}
	}
	return -1
}
