// Service takes orders over HTTP, stores them in a topic, and ships them as a member of a consumer group. SIGTERM or Ctrl-C
// stops it gracefully.
//
//	curl -d 'two apples' localhost:3000/orders/ada
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	kelda "github.com/kelda-io/kelda/clients/go"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

const topic = "go-service-orders"

func main() {
	address := flag.String("listen", "127.0.0.1:3000", "address of the HTTP server")
	flag.Parse()
	if err := run(*address); err != nil {
		log.Fatal(err)
	}
	fmt.Println("stopped")
}

func run(address string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	client, err := kelda.NewClientFromEnv(kelda.WithLogger(slog.Default()))
	if err != nil {
		return err
	}
	defer client.Close()
	_, err = client.Admin().CreateTopic(ctx, &keldav1.CreateTopicRequest{Name: topic, PartitionCount: 3, IfNotExists: true})
	if err != nil {
		return err
	}
	producer, err := client.NewProducer(ctx, topic)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	fmt.Println("listening on", listener.Addr())
	mux := http.NewServeMux()
	mux.Handle("POST /orders/{customer}", takeOrder(producer))
	server := &http.Server{Handler: mux, ReadTimeout: 10 * time.Second}

	// If one of the two ends, the whole service stops.
	var parts sync.WaitGroup
	var serverErr, memberErr error
	parts.Go(func() {
		defer stop()
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			serverErr = err
		}
	})
	parts.Go(func() {
		defer stop()
		member := client.NewMember("go-service-shipping", []string{topic}, kelda.ModeQueueByKey, kelda.WithConcurrency(8))
		memberErr = member.Run(ctx, ship)
	})
	<-ctx.Done()

	// The server goes first, because its requests still need the producer. At the deadline, the client ends all that is left.
	grace, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	err = errors.Join(server.Shutdown(grace), client.Shutdown(grace))
	parts.Wait()
	return errors.Join(err, serverErr, memberErr)
}

// takeOrder answers after the order is on disk. The key keeps the orders of a customer in order.
func takeOrder(producer *kelda.Producer) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		order, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 64<<10))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		receipt, err := producer.Produce(r.Context(), kelda.Record{Key: []byte(r.PathValue("customer")), Value: order})
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.WriteHeader(http.StatusAccepted)
		fmt.Fprintf(w, "partition %d, offset %d\n", receipt.Partition, receipt.Offset)
	}
}

func ship(_ context.Context, order kelda.ConsumedRecord) error {
	if len(order.Value) == 0 {
		return kelda.Reject(errors.New("the order is empty"))
	}
	fmt.Printf("shipped %q to %s\n", order.Value, order.Key)
	return nil
}
