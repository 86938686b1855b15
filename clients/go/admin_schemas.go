package kelda

import (
	"context"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// SchemaOf returns the schema of a generated message with its imports and rules, for [Admin.CreateTopic] and
// [Admin.UpdateSchema]. Only the type of the message counts.
func SchemaOf(message proto.Message) *keldav1.Schema {
	var set descriptorpb.FileDescriptorSet
	seen := map[string]bool{}
	var add func(protoreflect.FileDescriptor)
	add = func(file protoreflect.FileDescriptor) {
		// A placeholder stands for a file that the program does not link. The broker names it.
		if seen[file.Path()] || file.IsPlaceholder() {
			return
		}
		seen[file.Path()] = true
		for i := range file.Imports().Len() {
			add(file.Imports().Get(i).FileDescriptor)
		}
		set.File = append(set.File, protodesc.ToFileDescriptorProto(file))
	}
	root := message.ProtoReflect().Descriptor()
	add(root.ParentFile())
	// Descriptors were decoded before, so they can be encoded. Other bytes for the same type could count as a new version.
	encoded, _ := proto.MarshalOptions{Deterministic: true, AllowPartial: true}.Marshal(&set)
	return &keldav1.Schema{DescriptorSet: encoded, MessageName: string(root.FullName())}
}

// UpdateSchema gives a topic its first schema, a new version, or another configuration. With ValidateOnly it only checks, and
// RevertToVersion takes later versions back. It fails with [ErrIncompatibleSchema], and with [ErrSchemaInUse] if the filter of a
// consumer group would fail, unless Force is set.
func (a Admin) UpdateSchema(ctx context.Context, request *keldav1.UpdateSchemaRequest) (*keldav1.UpdateSchemaResponse, error) {
	return repeatable[keldav1.UpdateSchemaResponse](ctx, a, keldav1.SchemaService_UpdateSchema_FullMethodName, request)
}

// GetSchema returns one version, by default the newest. It fails with [ErrSchemaNotFound].
func (a Admin) GetSchema(ctx context.Context, request *keldav1.GetSchemaRequest) (*keldav1.GetSchemaResponse, error) {
	return repeatable[keldav1.GetSchemaResponse](ctx, a, keldav1.SchemaService_GetSchema_FullMethodName, request)
}

// ListSchemaVersions returns the versions of a topic's schema, oldest first and without their descriptor sets.
func (a Admin) ListSchemaVersions(ctx context.Context, topic string) ([]*keldav1.SchemaVersion, error) {
	request := &keldav1.ListSchemaVersionsRequest{Topic: topic}
	response, err := repeatable[keldav1.ListSchemaVersionsResponse](ctx, a, keldav1.SchemaService_ListSchemaVersions_FullMethodName, request)
	return response.GetVersions(), err
}

// DeleteSchema deletes all versions, so that the topic takes any bytes again. It fails with [ErrSchemaInUse] if the filter of a
// consumer group would fail.
func (a Admin) DeleteSchema(ctx context.Context, topic string) error {
	_, err := a.DeleteSchemaWith(ctx, &keldav1.DeleteSchemaRequest{Topic: topic})
	return err
}

// DeleteSchemaWith is like [Admin.DeleteSchema] with the whole request. With Force, the response names the consumer groups that stall.
func (a Admin) DeleteSchemaWith(ctx context.Context, request *keldav1.DeleteSchemaRequest) (*keldav1.DeleteSchemaResponse, error) {
	return repeatable[keldav1.DeleteSchemaResponse](ctx, a, keldav1.SchemaService_DeleteSchema_FullMethodName, request)
}
