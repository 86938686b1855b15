// Makes one call with connect-go, and prints the outcome as buf curl does: responses to stdout, an error to stderr.
package main

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

var (
	schema  = flag.String("schema", "", "file with a descriptor set")
	baseURL = flag.String("url", "", "URL of the broker")
	name    = flag.String("method", "", "full name of the method")
	data    = flag.String("data", "{}", "the request as JSON")
	token   = flag.String("token", "", "bearer token")
	useJSON = flag.Bool("json", false, "send JSON instead of protobuf")
	http2   = flag.Bool("http2", false, "use HTTP/2 instead of HTTP/1.1")
	first   = flag.Bool("first", false, "cancel a stream after its first message")
)

func main() {
	flag.Parse()
	method := findMethod()
	request := connect.NewRequest(dynamicpb.NewMessage(method.Input()))
	check(protojson.Unmarshal([]byte(*data), request.Msg))
	if *token != "" {
		request.Header().Set("Authorization", "Bearer "+*token)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if !method.IsStreamingServer() {
		response, err := newClient(method).CallUnary(ctx, request)
		check(err)
		fmt.Println(protojson.Format(response.Msg))
		return
	}
	stream, err := newClient(method).CallServerStream(ctx, request)
	check(err)
	for stream.Receive() {
		fmt.Println(protojson.Format(stream.Msg()))
		if *first {
			return
		}
	}
	check(stream.Err())
}

func findMethod() protoreflect.MethodDescriptor {
	encoded, err := os.ReadFile(*schema)
	check(err)
	var set descriptorpb.FileDescriptorSet
	check(proto.Unmarshal(encoded, &set))
	files, err := protodesc.NewFiles(&set)
	check(err)
	method, err := files.FindDescriptorByName(protoreflect.FullName(*name))
	check(err)
	return method.(protoreflect.MethodDescriptor)
}

// newClient uses the options that the other clients of the test leave off: gzip, and GET where a method allows it.
func newClient(method protoreflect.MethodDescriptor) *connect.Client[dynamicpb.Message, dynamicpb.Message] {
	var protocols http.Protocols
	protocols.SetHTTP1(!*http2)
	protocols.SetUnencryptedHTTP2(*http2)
	level := method.Options().(*descriptorpb.MethodOptions).GetIdempotencyLevel()
	options := []connect.ClientOption{
		connect.WithSendGzip(),
		connect.WithHTTPGet(),
		connect.WithIdempotency(connect.IdempotencyLevel(level)),
		connect.WithResponseInitializer(func(_ connect.Spec, message any) error {
			*message.(*dynamicpb.Message) = *dynamicpb.NewMessage(method.Output())
			return nil
		}),
	}
	if *useJSON {
		options = append(options, connect.WithProtoJSON())
	}
	client := &http.Client{Transport: &http.Transport{Protocols: &protocols}}
	url := fmt.Sprintf("%s/%s/%s", *baseURL, method.Parent().FullName(), method.Name())
	return connect.NewClient[dynamicpb.Message, dynamicpb.Message](client, url, options...)
}

func check(err error) {
	if err == nil {
		return
	}
	log.SetFlags(0)
	var refusal *connect.Error
	if !errors.As(err, &refusal) {
		log.Fatal(err)
	}
	details := []map[string]string{}
	for _, detail := range refusal.Details() {
		value := base64.RawStdEncoding.EncodeToString(detail.Bytes())
		details = append(details, map[string]string{"type": detail.Type(), "value": value})
	}
	text, err := json.Marshal(map[string]any{"code": refusal.Code(), "message": refusal.Message(), "details": details})
	check(err)
	log.Fatal(string(text))
}
