//go:build smoke

package keldatest

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	kelda "github.com/kelda-io/kelda/clients/go"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func script(t *testing.T, commands string) string {
	path := filepath.Join(t.TempDir(), "kelda")
	must(0, os.WriteFile(path, []byte("#!/bin/sh\n"+commands), 0o755))
	return path
}

func TestEachClientHasItsOwnBrokerWhateverTheEnvironmentSays(t *testing.T) {
	t.Setenv("KELDA_NODE_ID", "not valid")
	for range 2 {
		must(NewClient(t).Admin().CreateTopic(t.Context(), &keldav1.CreateTopicRequest{Name: "t"}))
	}
}

func TestTheAdminTellsTheFateOfARecordAndTheCostOfATrim(t *testing.T) {
	client, ctx := NewClient(t), t.Context()
	admin := client.Admin()
	must(admin.CreateTopic(ctx, &keldav1.CreateTopicRequest{Name: "t", PartitionCount: 1}))
	producer := must(client.NewProducer(ctx, "t"))
	for range 3 {
		must(producer.Produce(ctx, kelda.TextRecord("x")))
	}
	running, stop := context.WithCancel(ctx)
	defer stop()
	must(0, client.NewMember("g", []string{"t"}, kelda.ModeLog).Run(running, func(context.Context, kelda.ConsumedRecord) error {
		stop()
		return nil
	}))
	state := must(admin.DescribeRecord(ctx, &keldav1.DescribeRecordRequest{Group: "g", Topic: "t"})).State
	trim := &keldav1.PartitionTrimPreview{Records: &keldav1.PartitionTrimPreview_BeforeOffset{BeforeOffset: 3}}
	losses := must(admin.PreviewTrim(ctx, &keldav1.PreviewTrimRequest{Topic: "t", Partitions: []*keldav1.PartitionTrimPreview{trim}}))
	if state != keldav1.RecordState_RECORD_STATE_DONE || len(losses) != 1 || losses[0].Records != 2 {
		t.Error(state, losses)
	}
}

func TestABrokerOutlivesItsContextAndEndsWithClose(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	broker := must(Start(ctx, ""))
	defer broker.Close()
	cancel()
	client := must(kelda.NewClient([]string{broker.Address}))
	defer client.Close()
	must(client.Admin().GetStatus(t.Context()))
	broker.Close()
	ctx, cancel = context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := client.Admin().GetStatus(ctx); err == nil {
		t.Error("the broker still serves")
	}
}

func TestABrokerThatEndsOrHangsIsReported(t *testing.T) {
	_, err := Start(t.Context(), script(t, "echo no room >&2"))
	if !errors.Is(err, io.ErrUnexpectedEOF) || !strings.Contains(err.Error(), "no room") {
		t.Error(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Start(ctx, script(t, "exec sleep 600")); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}
