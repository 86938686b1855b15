package main

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// fill gives every field a random value, also the tagged fields that Kelda must skip.
func (o *oracle) fill(v reflect.Value) {
	switch target := v.Addr().Interface().(type) {
	case *kmsg.Tags:
		target.Set(1000, o.letters())
		return
	case *[]byte:
		*target = o.letters()
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			o.fill(v.Field(i))
		}
	case reflect.Pointer:
		if !o.sometimes() {
			v.Set(reflect.New(v.Type().Elem()))
			o.fill(v.Elem())
		}
	case reflect.Slice:
		if count := o.length(2); !o.sometimes() {
			v.Set(reflect.MakeSlice(v.Type(), count, count))
		}
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			o.fill(v.Index(i))
		}
	case reflect.String:
		v.SetString(string(o.letters()))
	case reflect.Bool:
		v.SetBool(o.round == 0 || o.Intn(2) == 0)
	case reflect.Uint8:
		v.SetUint(o.Uint64())
	default:
		// Never 0, -1, or an error code that Kelda prints by name.
		v.SetInt(int64(o.Uint64())&^0x202 | 0x101)
	}
}

func (o *oracle) sometimes() bool {
	return o.round > 0 && o.Intn(6) == 0
}

func (o *oracle) length(most int) int {
	if o.sometimes() {
		return 0
	}
	return 1 + o.Intn(most)
}

// letters returns bytes that Rust and Go quote alike.
func (o *oracle) letters() []byte {
	if o.sometimes() {
		return nil
	}
	most := 8
	if o.sometimes() {
		most = 200
	}
	letters := make([]byte, o.length(most))
	for i := range letters {
		letters[i] = byte('a' + o.Intn(26))
	}
	return letters
}
