// Produces three records and reads them back: ./hello HOST:PORT
package main

import (
	"context"
	_ "embed"
	"fmt"
	"io"
	"log"
	"os"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	_ "google.golang.org/grpc/health" // Without it, the health checks of the service config are off.
	"google.golang.org/grpc/status"

	kelda "hello/kelda/v1"
)

//go:embed service-config.json
var serviceConfig string

// check ends the program with the broker's reason, if there is an error.
func check(err error) {
	if err == nil {
		return
	}
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			log.Fatalf("%s: %v", info.Reason, err)
		}
	}
	log.Fatal(err)
}

func main() {
	ctx, topic := context.Background(), "hello-go"
	connection, err := grpc.NewClient(os.Args[1], grpc.WithDefaultServiceConfig(serviceConfig),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(err)

	_, err = kelda.NewTopicServiceClient(connection).CreateTopic(ctx, &kelda.CreateTopicRequest{Name: topic})
	if status.Code(err) != codes.AlreadyExists {
		check(err)
	}

	records := &kelda.RecordSet{}
	for _, value := range []string{"one anvil", "two buckets", "three candles"} {
		records.Records = append(records.Records, &kelda.LogRecord{Key: []byte("anna"), Value: []byte(value)})
	}
	_, err = kelda.NewProduceServiceClient(connection).Produce(ctx, &kelda.ProduceRequest{
		Topic: topic, Payload: &kelda.ProduceRequest_RecordSet{RecordSet: records}})
	check(err)

	stream, err := kelda.NewConsumeServiceClient(connection).Consume(ctx, &kelda.ConsumeRequest{Topic: topic})
	check(err)
	for {
		// Without `follow` the broker ends the stream after the last record.
		message, err := stream.Recv()
		if err == io.EOF {
			return
		}
		check(err)
		for _, record := range message.GetRecords().GetRecords() {
			fmt.Println(string(record.Record.Value))
		}
	}
}
