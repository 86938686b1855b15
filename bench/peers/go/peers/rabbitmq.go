package main

import (
	"context"
	"log"

	"bench/load"

	amqp "github.com/rabbitmq/amqp091-go"
)

// rabbitSystem has one quorum queue, which confirms a record only after an fsync.
type rabbitSystem struct{ channel *amqp.Channel }

type rabbitProducer struct {
	channel *amqp.Channel
	pending []*amqp.DeferredConfirmation
}

func rabbitChannel() *amqp.Channel {
	return load.Must(load.Must(amqp.Dial("amqp://" + *address)).Channel())
}

func newRabbitMQ() system {
	r := rabbitSystem{rabbitChannel()}
	r.declare()
	return r
}

func (r rabbitSystem) declare() amqp.Queue {
	return load.Must(r.channel.QueueDeclare(*topic, true, false, false, false, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum}))
}

func (rabbitSystem) connect() producer {
	channel := rabbitChannel()
	load.OK(channel.Confirm(false))
	return &rabbitProducer{channel: channel}
}

func (rabbitSystem) work(stop context.Context, handle func([]byte)) {
	channel := rabbitChannel()
	load.OK(channel.Qos(*held, 0, false))
	for message := range load.Must(channel.ConsumeWithContext(stop, *topic, "", false, false, false, false, nil)) {
		handle(message.Body)
		load.OK(message.Ack(false))
	}
}

func (r rabbitSystem) stored() int { return r.declare().Messages }

// unsettled lacks the records that the workers hold: AMQP does not tell their number.
func (r rabbitSystem) unsettled() int { return r.stored() }

func (p *rabbitProducer) start(value []byte) *amqp.DeferredConfirmation {
	message := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: value}
	return load.Must(p.channel.PublishWithDeferredConfirm("", *topic, false, false, message))
}

func awaitConfirmation(confirmation *amqp.DeferredConfirmation) {
	if !confirmation.Wait() {
		log.Fatal("RabbitMQ refused a record")
	}
}

func (p *rabbitProducer) produce(_ int, value []byte) { awaitConfirmation(p.start(value)) }

func (p *rabbitProducer) send(_ int, value []byte) {
	p.pending = append(p.pending, p.start(value))
	if len(p.pending) == load.InFlight {
		p.flush()
	}
}

func (p *rabbitProducer) flush() {
	for _, confirmation := range p.pending {
		awaitConfirmation(confirmation)
	}
	p.pending = nil
}
