// Programs that write and read one record on this cluster. They never contain the user's token.

import { kelda, quote, serverAddress, session } from "../../kit.js";

/** @typedef {(text: string) => string} Only Keeps a text only if the cluster needs it. */
/** @typedef {(server: string, tls: Only, auth: Only) => string} Program */

export function snippets() {
  const address = serverAddress();
  /** @type {Only} */
  const tls = (text) => (address.startsWith("https:") ? text : "");
  /** @type {Only} */
  const auth = (text) => (session.secured ? text : "");
  const cli = (/** @type {string[]} */ ...words) =>
    kelda(words) + tls(" --ca-file ca.crt") + auth(" --token-file token");
  const curl = `curl${location.protocol === "https:" ? " --cacert ca.crt" : ""}${auth(' -H "Authorization: Bearer $(cat token)"')}`;
  const url = (/** @type {string} */ path) =>
    quote(new URL(path, location.origin + location.pathname).href);
  const create = cli("topic", "create", "demo");
  const shell = (/** @type {string[]} */ ...commands) =>
    ["Create a topic", "Write a record", "Read it"].map((title, index) => [title, commands[index]]);
  const server = JSON.stringify(address.replace("https://", ""));
  /** @param {string} name @param {string} install @param {string} file @param {Program} program */
  const library = (name, install, file, program) => ({
    name,
    steps: [
      ["Create a topic", create],
      ["Add the library to your project, from a clone of Kelda in ../kelda", install],
      [`Run this as ${file}`, program(server, tls, auth)],
    ],
  });
  return [
    {
      name: "curl",
      steps: shell(
        `${curl} -H 'Content-Type: application/json' \\\n  -d '{"name": "demo"}' ${url("kelda.v1.TopicService/CreateTopic")}`,
        `${curl} --data-binary hello ${url("topics/demo")}`,
        `${curl} ${url("topics/demo")}`,
      ),
    },
    {
      name: "Command line",
      steps: shell(create, `echo hello | ${cli("produce", "demo")}`, cli("consume", "demo")),
    },
    library("Python", "pip install ../kelda/clients/python", "hello.py", python),
    library("Go", `go mod edit -replace ${GO}=../kelda/clients/go\ngo get ${GO}`, "main.go", go),
    library(
      "TypeScript",
      'npm install "./$(npm pack --silent ../kelda/clients/node)"',
      "hello.mjs",
      node,
    ),
    library(
      "Java",
      "mvn --file ../kelda/clients/java install -Dmaven.test.skip\n# Then depend on io.kelda:kelda-client.",
      "Hello.java",
      java,
    ),
    library(
      "Rust",
      `cargo add kelda-client --path ../kelda/clients/rust${tls(" --features tls")}\ncargo add futures tokio --features tokio/full`,
      "src/main.rs",
      rust,
    ),
  ];
}

const GO = "github.com/kelda-io/kelda/clients/go";

/** @type {Program} */
const python = (server, tls, auth) => `import asyncio
import kelda

async def main():
    async with kelda.Client(${server}${tls(', tls=kelda.Tls(ca_file="ca.crt")')}${auth(', token_file="token"')}) as client:
        async with client.producer("demo") as producer:
            delivery = await producer.send(b"hello")
            await delivery
        async with client.reader("demo") as reader:
            async for record in reader:
                print(record.offset, record.value)

asyncio.run(main())`;

/** @type {Program} */
const go = (server, tls, auth) => `package main

import (
	"context"
	"fmt"

	kelda "${GO}"
)

func main() {
	ctx := context.Background()
	client := must(kelda.NewClient([]string{${server}}${tls(', kelda.WithCAFile("ca.crt")')}${auth(', kelda.WithTokenFile("token")')}))
	defer client.Close()
	producer := must(client.NewProducer(ctx, "demo"))
	must(producer.Produce(ctx, kelda.TextRecord("hello")))
	for record, err := range must(client.NewReader(ctx, "demo")).Records(ctx) {
		fmt.Println(string(must(record, err).Value))
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}`;

/** @type {Program} */
const node = (server, tls, auth) => `import { Client, readText } from "@kelda/client";

const client = new Client({ servers: ${server}${tls(', tls: { caFile: "ca.crt" }')}${auth(', tokenFile: "token"')} });
const producer = await client.producer("demo");
await producer.send({ value: "hello" });
for await (const record of await client.reader("demo")) {
  console.log(record.offset, readText(record));
}
await client.close();`;

/** @type {Program} */
const java = (server, tls, auth) => `import io.kelda.client.*;
import java.nio.file.Path;

public class Hello {
  public static void main(String[] arguments) {
    try (var client = Client.builder(${server})${tls('.tls(Path.of("ca.crt"))')}${auth('.tokenFile(Path.of("token"))')}.build()) {
      try (var producer = client.producer("demo").open()) {
        producer.send(ProducerRecord.of("ada", "hello")).join();
      }
      try (var reader = client.reader("demo").open()) {
        for (var record : reader) System.out.println(record.valueText());
      }
    }
  }
}`;

/** @type {Program} */
const rust = (server, tls, auth) => `use futures::TryStreamExt;
use kelda_client::{Client, Error, Options, ${tls("Tls, ")}${auth("Token, ")}v1};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let client = Client::connect(Options {
        servers: vec![${server}.into()],${tls('\n        tls: Some(Tls { ca_file: Some("ca.crt".into()), ..Default::default() }),')}${auth('\n        token: Some(Token::File("token".into())),')}
        ..Default::default()
    }).await?;
    let producer = client.producer("demo", Default::default()).await?;
    producer.send(v1::LogRecord { value: Some("hello".into()), ..Default::default() }).await?.await?;
    let mut reader = client.reader(v1::ConsumeRequest { topic: "demo".into(), ..Default::default() }).await?;
    while let Some(read) = reader.try_next().await? {
        println!("{:?}", read.record.value);
    }
    Ok(())
}`;
