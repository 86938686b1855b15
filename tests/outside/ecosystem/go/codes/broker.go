package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"reflect"
	"regexp"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"kelda.test/ecosystem/driver"
)

const (
	patience = 30 * time.Second
	pause    = 20 * time.Millisecond
)

// A broker gives these codes while it opens a new partition, and every client retries them.
var starting = regexp.MustCompile("NOT_LEADER|LEADER_NOT_AVAILABLE|NOT_COORDINATOR|COORDINATOR_(LOAD|NOT)")

type answer struct{ request, summary string }

// broker records the answers of one broker.
type broker struct {
	address  string
	answers  []answer
	versions map[kmsg.Key]int16
}

func newBroker(address string) *broker {
	return &broker{address: address, versions: map[kmsg.Key]int16{}}
}

// api is a valid request, of which each case changes some fields.
type api struct {
	broker *broker
	key    kmsg.Key
	valid  set
}

func (b *broker) api(key kmsg.Key, version int16, valid set) api {
	b.versions[key] = version
	return api{b, key, valid.with(set{"Version": version})}
}

func (a api) with(changes set) api {
	return api{a.broker, a.key, a.valid.with(changes)}
}

// ask sends a request and records its answer.
func (a api) ask(name string, changes set) kmsg.Response {
	response, summary := a.repeat(changes, starting.MatchString)
	a.record(name, summary)
	return response
}

func (a api) record(name, summary string) {
	a.broker.answers = append(a.broker.answers, answer{a.key.Name() + ": " + name, summary})
}

// await repeats a request until its answer contains a text. Kafka answers a change before its brokers know of it.
func (a api) await(wanted string, changes set) {
	lacks := func(summary string) bool { return !strings.Contains(summary, wanted) }
	if _, summary := a.repeat(changes, lacks); lacks(summary) {
		log.Fatalf("%s answers %s %v with %s instead of %s", a.broker.address, a.key.Name(), changes, summary, wanted)
	}
}

func (a api) repeat(changes set, while func(string) bool) (kmsg.Response, string) {
	for start := time.Now(); ; time.Sleep(pause) {
		response, summary := a.send(changes)()
		if !while(summary) || time.Since(start) > patience {
			return response, summary
		}
	}
}

// send writes a request to a new connection, and returns a function that waits for the answer. A client library would
// correct or refuse many of these requests.
func (a api) send(changes set) func() (kmsg.Response, string) {
	request := a.key.Request()
	build(request, a.valid.with(changes))
	connection, err := net.DialTimeout("tcp", a.broker.address, patience)
	driver.Check(err)
	driver.Check(connection.SetDeadline(time.Now().Add(patience)))
	_, err = connection.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("codes")).AppendRequest(nil, request, 1))
	driver.Check(err)
	return func() (kmsg.Response, string) {
		defer connection.Close()
		response := request.ResponseKind()
		var size uint32
		if err := binary.Read(connection, binary.BigEndian, &size); errors.Is(err, os.ErrDeadlineExceeded) {
			return response, "no answer"
		} else if err != nil {
			return response, "closed"
		}
		frame := make([]byte, size)
		_, err := io.ReadFull(connection, frame)
		driver.Check(err)
		driver.Check(decode(response, frame))
		return response, strings.Join(summarize(reflect.ValueOf(response).Elem()), " ")
	}
}

func decode(response kmsg.Response, frame []byte) error {
	const correlationBytes, noTagsBytes = 4, 1
	body := frame[correlationBytes:]
	if response.Key() == kmsg.ApiVersions.Int16() {
		// This header never has tags, and an unknown version is answered in version 0.
		if response.GetVersion() > response.MaxVersion() {
			response.SetVersion(0)
		}
	} else if response.IsFlexible() {
		body = body[noTagsBytes:]
	}
	return response.ReadFrom(body)
}

// uncovered names the advertised APIs whose highest version has no case.
func (b *broker) uncovered() (faults []string) {
	response, _ := api{b, kmsg.ApiVersions, nil}.send(nil)()
	for _, listed := range response.(*kmsg.ApiVersionsResponse).ApiKeys {
		key := kmsg.Key(listed.ApiKey)
		if version, ok := b.versions[key]; !ok || version != listed.MaxVersion {
			faults = append(faults, fmt.Sprintf("no case covers version %d of %s", listed.MaxVersion, key.Name()))
		}
	}
	return faults
}
