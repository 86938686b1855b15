package main

import (
	"bench/load"

	kelda "github.com/kelda-io/kelda/clients/go"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

func (keldaSystem) follow(partitions []int32, take func([]byte) bool) {
	reader := load.Must(keldaClient().NewReader(ctx, *topic, kelda.WithPartitions(partitions...), kelda.WithFollow()))
	defer reader.Close()
	for record, err := range reader.Records(ctx) {
		load.OK(err)
		if !take(record.Value) {
			return
		}
	}
}

func (keldaSystem) writer(int) func(transaction) {
	client := keldaClient()
	return func(t transaction) {
		var request kelda.Transaction
		for number, values := range t.outputs {
			partition := new(int32(number))
			for _, value := range values {
				output := kelda.Output{Topic: *topic, Partition: partition, Record: kelda.Record{Value: value}}
				request.Outputs = append(request.Outputs, output)
			}
		}
		if t.to > 0 {
			request.Commits = []*keldav1.TransactCommit{
				{Group: group, Topic: *topic, Partition: t.input, FromOffset: t.from, Offset: t.to},
			}
		}
		load.Must(client.Transact(ctx, request))
	}
}

func (k keldaSystem) committed() (sum int) {
	for _, partition := range load.Must(k.client.Admin().DescribeGroup(ctx, group)).GetPartitions() {
		sum += int(partition.GetPosition().GetOffset())
	}
	return sum
}
