package main

import (
	"fmt"
	"log"
	"maps"
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// set gives values to the fields of a request by name, at any depth. A list of structures is a []set.
type set map[string]any

var (
	// These lists have one element unless a case sets them.
	singles = []string{"Topics", "Partitions", "Resources"}
	// Clients act on these fields, so they are compared along with the codes.
	compared = []string{"BaseOffset", "Offset", "HighWatermark", "LowWatermark", "NumPartitions", "State", "GroupState"}
)

func (s set) with(changes set) set {
	merged := set{}
	maps.Copy(merged, s)
	maps.Copy(merged, changes)
	return merged
}

func build(message any, values set) {
	structure := reflect.ValueOf(message).Elem()
	for name := range values {
		if !hasField(structure.Type(), name) {
			log.Panicf("%T has no field %s", message, name)
		}
	}
	fill(structure, values)
}

func hasField(kind reflect.Type, name string) bool {
	if kind.Kind() == reflect.Slice {
		kind = kind.Elem()
	}
	return kind.Kind() == reflect.Struct && slices.ContainsFunc(reflect.VisibleFields(kind), func(field reflect.StructField) bool {
		return field.Name == name || hasField(field.Type, name)
	})
}

func fill(structure reflect.Value, values set) {
	structure.Addr().Interface().(interface{ Default() }).Default()
	for description, field := range structure.Fields() {
		value, given := values[description.Name]
		if !given && slices.Contains(singles, description.Name) {
			value = []set{{}}
		}
		switch value := value.(type) {
		case nil:
		case []set:
			field.Set(reflect.MakeSlice(field.Type(), len(value), len(value)))
			for at, element := range value {
				fill(field.Index(at), values.with(element))
			}
		default:
			if field.Kind() == reflect.Pointer {
				field.Set(reflect.New(field.Type().Elem()))
				field = field.Elem()
			}
			field.Set(reflect.ValueOf(value).Convert(field.Type()))
		}
	}
}

// summarize lists the codes and the compared fields of a response.
func summarize(structure reflect.Value) (words []string) {
	for description, field := range structure.Fields() {
		switch name := description.Name; {
		case name == "ErrorCode" && field.Int() == 0:
			words = append(words, "NONE")
		case name == "ErrorCode":
			words = append(words, kerr.TypedErrorForCode(int16(field.Int())).Message)
		case name == "RecordBatches" && field.Len() > 0:
			words = append(words, "records")
		case slices.Contains(compared, name):
			words = append(words, fmt.Sprintf("%s=%v", name, field))
		case field.Kind() == reflect.Slice && field.Type().Elem().Kind() == reflect.Struct:
			var elements []string
			for _, element := range field.Seq2() {
				if inner := summarize(element); len(inner) > 0 {
					elements = append(elements, fmt.Sprint(inner))
				}
			}
			// Kafka answers in the order of a hash table.
			slices.Sort(elements)
			words = append(words, elements...)
		}
	}
	return words
}
