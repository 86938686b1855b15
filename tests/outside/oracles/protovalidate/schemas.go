package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"buf.build/gen/go/bufbuild/protovalidate/protocolbuffers/go/buf/validate"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	pb "google.golang.org/protobuf/types/descriptorpb"
)

const casesPerSchema = 12

// Types have the names of their families of rules, but for wrappers and "message".
var (
	integers = strings.Fields("int32 int64 uint32 uint64 sint32 sint64 fixed32 fixed64 sfixed32 sfixed64")
	wrappers = strings.Fields("FloatValue DoubleValue Int32Value Int64Value UInt32Value UInt64Value BoolValue StringValue BytesValue")
	scalars  = append(strings.Fields("float double bool enum enum string string string string bytes bytes bytes"), integers...)
	known    = map[string]string{"any": "Any", "duration": "Duration", "timestamp": "Timestamp", "field_mask": "FieldMask"}
	imports  = importedFiles()

	expressions = map[string][]string{
		"int32":     {"this % 2 == 0", "this > 1 ? 'too large' : ''", "6 / this > 2"},
		"sint64":    {"this < 0"},
		"fixed32":   {"this != 2u"},
		"float":     {"!this.isNan() && !this.isInf()"},
		"bool":      {"this"},
		"enum":      {"this in [0, 2]"},
		"string":    {"this.size() < 2", "this.startsWith('a')", "this.isHostname()"},
		"bytes":     {"size(this) != 1"},
		"duration":  {"this >= duration('1s')"},
		"timestamp": {"this <= now"},
		"message":   {"has(this.f1)"},
		"repeated":  {"size(this) != 2"},
		"map":       {"size(this) != 1"},
	}
)

func importedFiles() (files []*pb.FileDescriptorProto) {
	for name := range strings.FieldsSeq("any descriptor duration field_mask timestamp wrappers") {
		file := must(protoregistry.GlobalFiles.FindFileByPath("google/protobuf/" + name + ".proto"))
		files = append(files, protodesc.ToFileDescriptorProto(file))
	}
	return append(files, protodesc.ToFileDescriptorProto(validate.File_buf_validate_validate_proto))
}

// formatSchema has a case for each format of strings.
func formatSchema() *pb.FileDescriptorProto {
	file := newFile("proto3")
	add := func(rules string) { addSimpleCase(file, "string", parse(&validate.FieldRules{}, "%s", rules)) }
	for _, rule := range fieldsOf(familyOf(&validate.FieldRules{}, "string").Descriptor()) {
		if rule.ContainingOneof() != nil && rule.Kind() == protoreflect.BoolKind {
			add(fmt.Sprintf("string {%s: true}", rule.Name()))
		}
	}
	for _, regex := range []string{"1", "2", "1 strict: false", "2 strict: false"} {
		add("string {well_known_regex: " + regex + "}")
	}
	add("cel_expression: 'this.isHostAndPort(false)'")
	return file
}

// rangeSchema has a case for each pair of bounds in both orders, which chance would not bring.
func rangeSchema() *pb.FileDescriptorProto {
	file := newFile("proto3")
	for _, kind := range append(strings.Fields("float double duration timestamp"), integers...) {
		values := strings.NewReplacer()
		if known[kind] != "" {
			values = strings.NewReplacer("1", "{seconds: 1}", "3", "{seconds: 3}")
		}
		for _, lower := range []string{"", "gt: 1", "gte: 1", "gt: 3", "gte: 3"} {
			for _, upper := range []string{"", "lt: 1", "lte: 1", "lt: 3", "lte: 3"} {
				addSimpleCase(file, kind, parse(&validate.FieldRules{}, "%s {%s}", kind, values.Replace(lower+" "+upper)))
			}
		}
	}
	return file
}

func randomSchema() *pb.FileDescriptorProto {
	file := newFile(pick("proto2", "proto3", "proto3"))
	for range casesPerSchema {
		message := addCase(file)
		isOneof := chance(6)
		if isOneof {
			message.OneofDecl = append(message.OneofDecl,
				parse(&pb.OneofDescriptorProto{}, "name: 'choice' options {[buf.validate.oneof] {required: %t}}", chance(2)))
		}
		var names []string
		for _, number := range []int{1, 2, 700}[:pick(1, 1, 2, 3)] {
			addRandomField(file, message, number, isOneof)
			names = append(names, fmt.Sprintf("fields: 'f%d'", number))
		}
		if chance(8) {
			message.Options = parse(&pb.MessageOptions{}, "[buf.validate.message] {%s}", pick(
				fmt.Sprintf("oneof {%s required: %t}", strings.Join(names, " "), chance(2)),
				"cel {id: 'has' expression: 'has(this.f1)'}"))
		}
	}
	return file
}

func addRandomField(file *pb.FileDescriptorProto, message *pb.DescriptorProto, number int, isOneof bool) {
	kind := pick(pick(scalars, scalars, scalars, scalars, wrappers, slices.Sorted(maps.Keys(known)), []string{"message"})...)
	// Only earlier cases are nested, so that values are finite.
	earlier := file.MessageType[1 : len(file.MessageType)-1]
	typeName := kind
	if kind == "message" && len(earlier) > 0 {
		typeName = "." + pick(earlier...).GetName()
	} else if kind == "message" {
		kind, typeName = "bool", "bool"
	}
	field := newField(fmt.Sprint("f", number), number, typeName)
	rules := randomRules(kind)
	switch shape := random.IntN(8); {
	case isOneof:
		field.OneofIndex = proto.Int32(0)
	case shape <= 1:
		field.Label = pb.FieldDescriptorProto_LABEL_REPEATED.Enum()
		items := rules
		rules = randomRules("repeated")
		rules.GetRepeated().SetItems(items)
		if !slices.Contains(scalars, kind) {
			rules.GetRepeated().ClearUnique()
		}
	case shape == 2:
		key, values := pick("string", "bool", pick(integers...)), rules
		entry := parse(&pb.DescriptorProto{}, "name: 'F%dEntry' options {map_entry: true}", number)
		entry.Field = append(entry.Field, newField("key", 1, key), newField("value", 2, typeName))
		message.NestedType = append(message.NestedType, entry)
		field = newField(field.GetName(), number, "."+message.GetName()+"."+entry.GetName())
		field.Label = pb.FieldDescriptorProto_LABEL_REPEATED.Enum()
		rules = randomRules("map")
		rules.GetMap().SetValues(values)
		if chance(2) {
			rules.GetMap().SetKeys(randomRules(key))
		}
	case shape == 3 && file.GetSyntax() == "proto2":
		field.Label = pb.FieldDescriptorProto_LABEL_REQUIRED.Enum()
	case shape == 3:
		field.Proto3Optional, field.OneofIndex = new(true), new(int32(len(message.OneofDecl)))
		message.OneofDecl = append(message.OneofDecl, &pb.OneofDescriptorProto{Name: new("_" + field.GetName())})
	}
	if !chance(8) {
		proto.SetExtension(field.Options, validate.E_Field, rules)
	}
	message.Field = append(message.Field, field)
}

// randomRules draws from the original descriptor, so it also brings rules that Kelda has never heard of.
func randomRules(kind string) *validate.FieldRules {
	rules := &validate.FieldRules{}
	name := strings.ToLower(strings.TrimSuffix(kind, "Value"))
	if chance(8) {
		rules.SetRequired(true)
	}
	if chance(5) {
		rules.SetIgnore(pick[validate.Ignore](0, 1, 1, 3))
	}
	if texts := expressions[name]; texts != nil && chance(6) {
		rules.SetCelExpression([]string{pick(texts...)})
	}
	if kind == "message" {
		return rules
	}
	family := familyOf(rules, name)
	for range pick(1, 1, 2, 3) {
		switch rule := pick(fieldsOf(family.Descriptor())...); rule.Name() {
		case "items", "keys", "values":
		case "pattern":
			family.Set(rule, protoreflect.ValueOf(pick(`^a`, `b$`, `^\w+$`, `^.$`, `(?i)A\b`, `^[^.]{2,3}$`)))
		default:
			family.Clear(rule)
			for range pick(1, 2) {
				check(proto.UnmarshalOptions{Merge: true}.Unmarshal(occurrence(rule, true), family.Interface()))
			}
		}
	}
	return rules
}

func familyOf(rules *validate.FieldRules, name string) protoreflect.Message {
	message := rules.ProtoReflect()
	return message.Mutable(message.Descriptor().Fields().ByName(protoreflect.Name(name))).Message()
}

func newFile(syntax string) *pb.FileDescriptorProto {
	file := parse(&pb.FileDescriptorProto{}, `name: 'root.proto' syntax: %q message_type {name: 'Root'}
		enum_type {name: 'E' value {name: 'A' number: 0} value {name: 'B' number: 1} value {name: 'C' number: 2}}`, syntax)
	for _, imported := range imports {
		file.Dependency = append(file.Dependency, imported.GetName())
	}
	return file
}

// addCase adds a message, and a field of its type to the root.
func addCase(file *pb.FileDescriptorProto) *pb.DescriptorProto {
	root, number := file.MessageType[0], len(file.MessageType)
	message := &pb.DescriptorProto{Name: new(fmt.Sprint("Case", number))}
	root.Field = append(root.Field, newField(fmt.Sprint("case", number), number, "."+message.GetName()))
	file.MessageType = append(file.MessageType, message)
	return message
}

func addSimpleCase(file *pb.FileDescriptorProto, kind string, rules *validate.FieldRules) {
	field := newField("f1", 1, kind)
	proto.SetExtension(field.Options, validate.E_Field, rules)
	addCase(file).Field = []*pb.FieldDescriptorProto{field}
}

func newField(name string, number int, kind string) *pb.FieldDescriptorProto {
	declaration := strings.ToUpper(kind)
	switch {
	case kind == "enum":
		declaration = "ENUM type_name: '.E'"
	case known[kind] != "":
		return newField(name, number, ".google.protobuf."+known[kind])
	case slices.Contains(wrappers, kind):
		return newField(name, number, ".google.protobuf."+kind)
	case kind[0] == '.':
		declaration = fmt.Sprintf("MESSAGE type_name: %q", kind)
	}
	return parse(&pb.FieldDescriptorProto{}, "name: %q number: %d label: LABEL_OPTIONAL options {} type: TYPE_%s", name, number, declaration)
}

func parse[M proto.Message](message M, format string, arguments ...any) M {
	check(prototext.Unmarshal(fmt.Appendf(nil, format, arguments...), message))
	return message
}
