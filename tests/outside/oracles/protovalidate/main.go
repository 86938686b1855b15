// Compares kelda-validate with protovalidate-go on seeded schemas and messages.
//
// The arguments after the flags are the command of server/validate/examples/validate-oracle.rs.
package main

import (
	"bufio"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"

	"buf.build/gen/go/bufbuild/protovalidate/protocolbuffers/go/buf/validate"
	"buf.build/go/protovalidate"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

const (
	valuesPerCase   = 30
	valuesPerFormat = 4000
	differencesMax  = 20
)

var random *rand.Rand

type comparison struct {
	requests io.Writer
	answers  *bufio.Reader
	// How many times Kelda gave each verdict: "ok", or the id of a rule.
	verdicts            map[string]int
	values, differences int
}

func main() {
	seed := flag.Uint64("seed", 1, "seed of the generator")
	schemas := flag.Int("schemas", 200, "number of schemas")
	flag.Parse()
	log.SetFlags(0)
	random = rand.New(rand.NewPCG(*seed, 0))
	kelda := exec.Command(flag.Arg(0), flag.Args()[1:]...)
	kelda.Stderr = os.Stderr
	requests := must(kelda.StdinPipe())
	c := comparison{requests: requests, answers: bufio.NewReader(must(kelda.StdoutPipe())), verdicts: map[string]int{}}
	check(kelda.Start())
	c.declarations()
	c.schema(formatSchema(), valuesPerFormat, formatValue)
	c.schema(rangeSchema(), valuesPerCase, message)
	for range *schemas {
		c.schema(randomSchema(), valuesPerCase, message)
	}
	c.coverage()
	check(errors.Join(requests.Close(), kelda.Wait()))
	fmt.Printf("protovalidate: %d values, %d valid, %d rules broken, %d differences\n",
		c.values, c.verdicts["ok"], len(c.verdicts)-1, c.differences)
	if c.differences > 0 {
		os.Exit(1)
	}
}

// declarations compares Kelda's validate.proto with the original, but for reservations and for options other than the Go package.
func (c *comparison) declarations() {
	var set descriptorpb.FileDescriptorSet
	check(proto.Unmarshal(must(hex.DecodeString(c.answer())), &set))
	original := protodesc.ToFileDescriptorProto(validate.File_buf_validate_validate_proto)
	if ours := set.File[0].GetOptions().GetGoPackage(); ours != original.GetOptions().GetGoPackage() {
		c.differ("validate.proto has the Go package %s", ours)
	}
	set.File[0].Options, original.Options = nil, nil
	for _, enum := range original.EnumType {
		enum.ReservedName, enum.ReservedRange = nil, nil
	}
	for _, message := range original.MessageType {
		message.ReservedName, message.ReservedRange = nil, nil
		for _, field := range message.Field {
			field.Options = nil
		}
	}
	if !proto.Equal(set.File[0], original) {
		c.differ("validate.proto differs:\n%v\n%v", set.File[0], original)
	}
}

// schema sets one field of the root at a time, so that few violations hide each other.
func (c *comparison) schema(file *descriptorpb.FileDescriptorProto, count int, generate func(protoreflect.MessageDescriptor) []byte) {
	root := must(protodesc.NewFile(file, protoregistry.GlobalFiles)).Messages().ByName("Root")
	set := &descriptorpb.FileDescriptorSet{File: append(slices.Clone(imports), file)}
	if answer := c.ask("schema", must(proto.Marshal(set))); answer[0] != "ok" {
		c.differ("Kelda refuses a schema: %q", answer)
		return
	}
	now := func() *timestamppb.Timestamp { return &timestamppb.Timestamp{Seconds: 1} }
	oracle := must(protovalidate.New(protovalidate.WithNowFunc(now)))
	for _, field := range fieldsOf(root) {
		for range count {
			value := generate(field.Message())
			isDamaged := len(value) > 0 && chance(15)
			if isDamaged {
				value[random.IntN(len(value))] = byte(random.Uint32())
			}
			value = delimited(field.Number(), value)
			answer := c.ask("value", value)
			c.values++
			c.verdicts[answer[0]]++
			decoded := dynamicpb.NewMessage(root)
			if agreed, err := agree(oracle, decoded, value, isDamaged, answer); !agreed {
				c.differ("%v\n  value: %x {%v}\n  Kelda: %q\n  Go: %v", protodesc.ToDescriptorProto(field.Message()), value, decoded, answer, err)
				break
			}
		}
	}
}

// agree demands that Kelda's one violation is among those of the oracle, with its rule and its path.
func agree(oracle protovalidate.Validator, decoded proto.Message, value []byte, isDamaged bool, answer []string) (bool, error) {
	rule := answer[0]
	if err := unmarshal(value, decoded); err != nil {
		return strings.HasPrefix(rule, "wire."), err
	}
	if isDamaged {
		// Go keeps unknown fields, wrong wire types and the like, which Kelda refuses.
		return rule != "wire.malformed", nil
	}
	err := oracle.Validate(decoded)
	if err == nil || rule == "ok" {
		return err == nil && rule == "ok", err
	}
	if violations, ok := errors.AsType[*protovalidate.ValidationError](err); ok {
		return slices.ContainsFunc(violations.Violations, func(it *protovalidate.Violation) bool {
			return it.Proto.GetRuleId() == rule && protovalidate.FieldPathString(it.Proto.GetField()) == answer[1]
		}), err
	}
	_, failed := errors.AsType[*protovalidate.RuntimeError](err)
	return failed, err
}

// unmarshal survives a map entry whose second key has the wrong wire type, on which dynamicpb panics.
func unmarshal(value []byte, into proto.Message) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v", cause)
		}
	}()
	return proto.Unmarshal(value, into)
}

// coverage demands that some value broke each rule that the original validate.proto defines.
func (c *comparison) coverage() {
	ids := []string{"ok", "required", "message.oneof", "any.in", "any.not_in", "enum.defined_only", "wire.required"}
	messages := validate.File_buf_validate_validate_proto.Messages()
	for index := range messages.Len() {
		for _, field := range fieldsOf(messages.Get(index)) {
			for _, rule := range proto.GetExtension(field.Options(), validate.E_Predefined).(*validate.PredefinedRules).GetCel() {
				ids = append(ids, rule.GetId())
			}
		}
	}
	for _, id := range ids {
		if c.verdicts[id] == 0 && !strings.HasSuffix(id, ".example") {
			c.differ("no value broke %s", id)
		}
	}
}

func (c *comparison) ask(request string, payload []byte) []string {
	must(fmt.Fprintf(c.requests, "%s %x\n", request, payload))
	return strings.Split(c.answer(), "\t")
}

func (c *comparison) answer() string {
	return strings.TrimSuffix(must(c.answers.ReadString('\n')), "\n")
}

func (c *comparison) differ(format string, arguments ...any) {
	if c.differences++; c.differences <= differencesMax {
		log.Printf(format, arguments...)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
