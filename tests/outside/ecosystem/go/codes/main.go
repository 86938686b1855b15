// Sends the same requests to the brokers of KAFKA_BROKERS and KELDA_BROKERS, which must be new and have one node each.
// It fails unless their answers differ exactly as differences.txt says.
package main

import (
	_ "embed"
	"flag"
	"fmt"
	"log"
	"os"
	"strings"
)

//go:embed differences.txt
var differences string

func main() {
	log.SetFlags(0)
	show := flag.String("show", "", "only print the answers of the broker at this address")
	flag.Parse()
	if *show != "" {
		for _, answer := range interview(*show).answers {
			fmt.Printf("%s | %s\n", answer.request, answer.summary)
		}
		return
	}
	kafka, kelda := interview(address("KAFKA_BROKERS")), interview(address("KELDA_BROKERS"))
	if faults := append(compare(kafka.answers, kelda.answers), kelda.uncovered()...); len(faults) > 0 {
		log.Fatalf("request | Kafka | Kelda\n%s", strings.Join(faults, "\n"))
	}
	fmt.Printf("%d requests of %d APIs: all answers agree but for %d intended differences\n",
		len(kelda.answers), len(kelda.versions), len(intended()))
}

func address(variable string) string {
	value := os.Getenv(variable)
	if value == "" {
		log.Fatalf("%s is not set: run `make suite S=kafka-codes`", variable)
	}
	return value
}

func interview(address string) *broker {
	b := newBroker(address)
	for _, part := range []func(*broker){
		connecting, creating, describing, configuring, producing, sequences, fetching, listing, trimming,
		joining, membership, staticMembers, committing, transacting, deleting,
	} {
		part(b)
	}
	return b
}

// intended returns the lines of differences.txt without their reasons.
func intended() map[string]bool {
	lines := map[string]bool{}
	for line := range strings.SplitSeq(differences, "\n") {
		if line != "" && !strings.HasPrefix(line, "#") {
			lines[line] = true
		}
	}
	return lines
}

func compare(kafka, kelda []answer) (faults []string) {
	left := intended()
	for at, theirs := range kafka {
		if theirs.summary == kelda[at].summary {
			continue
		}
		line := strings.Join([]string{theirs.request, theirs.summary, kelda[at].summary}, " | ")
		if !left[line] {
			faults = append(faults, line)
		}
		delete(left, line)
	}
	for line := range left {
		faults = append(faults, "listed in differences.txt, but not seen: "+line)
	}
	return faults
}
