//! `kelda dev`.

use std::{collections::BTreeSet, net::SocketAddr, path::PathBuf};

use clap::{Args, value_parser};
use kelda_server::{
    config::{Advertised, Config, MEMORY_BYTES_MIN, container_memory},
    node::Node,
    types::Address,
};

use super::{
    directory,
    flags::Flags,
    run::run,
    security::{self, Access, OwnClient},
};
use crate::{
    client::{ClientOptions, contexts::Context},
    commands::apply::Declared,
    failure::{Exit, Failure},
    output::write_stdout,
};

/// Nodes in one process at most.
pub(super) const NODES_MAX: u16 = 9;

/// Run a broker for development: like serve, but alone by default, and prints commands to try
#[derive(Debug, Args)]
pub(crate) struct Dev {
    /// Number of nodes to run in this process, as a cluster; they use consecutive ports from --port, --kafka-port,
    /// --legacy-port, --cluster-port and the advertised ports, and subdirectories of --data-dir
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u16).range(1..=i64::from(NODES_MAX)))]
    nodes: u16,
    /// Apply this file, as `kelda apply` does, before the broker says that it is ready
    #[arg(long, value_name = "FILE")]
    apply: Option<PathBuf>,
    /// Serve Kafka's clients too, on port 9092 unless --kafka-port names another
    #[arg(long)]
    kafka: bool,
    #[command(flatten)]
    flags: Flags,
}

impl Dev {
    pub(crate) fn run(mut self, options: &ClientOptions) -> Result<(), Failure> {
        self.flags.set_default("kafka-auto-create", "true");
        if self.kafka {
            self.flags.set_default("kafka-port", "9092");
        }
        let (config, mut configs) = if self.nodes == 1 {
            let config = self.flags.load()?;
            directory::check_alone(&config)?;
            (config.clone(), vec![config])
        } else {
            if let Some(bytes) = container_memory() {
                let share = (bytes / u64::from(self.nodes)).max(MEMORY_BYTES_MIN);
                self.flags.set_default("memory", &share.to_string());
            }
            let config = self.flags.load_of_cluster()?;
            let nodes = cluster(&config, self.nodes)?;
            directory::check_cluster(&config, self.nodes)?;
            (config, nodes)
        };
        for config in &mut configs {
            config.kafka_caps_replicas = true;
        }
        let declared = match &self.apply {
            Some(file) => Some((
                Declared::for_development(file, self.nodes)?,
                OwnClient::of(&config)?,
            )),
            None => None,
        };
        run(configs, async move |nodes| {
            let addresses: Vec<SocketAddr> = nodes.iter().map(Node::address).collect();
            if let Some((declared, own)) = &declared {
                let client = Box::pin(own.connect(&addresses)).await?;
                declared.start_with(client).await?;
            }
            let cluster = nodes.first().map_or("", Node::cluster_id);
            let access = Access::of(&config, &addresses, |servers| {
                match options.context_for(servers) {
                    Ok(found) => found.map(|(_, context)| context),
                    // A broken file is in the way as the context of another cluster is.
                    Err(_) => Some(Context::default()),
                }
            });
            let kafka = Vec::from_iter(nodes.iter().filter_map(Node::kafka_address));
            // Without a reader of the greeting the nodes serve all the same.
            let _ =
                write_stdout(greeting(&addresses, &kafka, cluster, &config, &access).as_bytes());
            Ok(())
        })
    }
}

/// The nodes of a cluster that is like `config`: all name each other, so that they found it together.
fn cluster(config: &Config, count: u16) -> Result<Vec<Config>, Failure> {
    let refuse = |what: &str| Failure::new(Exit::Usage, format!("configuration: {what}"));
    if !config.seeds.is_empty() || config.bootstrap_expect > 0 {
        return Err(refuse(
            "--nodes makes a cluster of its own: leave out --seeds and --bootstrap-expect, or leave out --nodes",
        ));
    }
    if config.cluster_port == 0 {
        return Err(refuse("--nodes needs a --cluster-port other than 0"));
    }
    let behind = |port: u16, number: u16| {
        let next = port.checked_add(number);
        next.ok_or_else(|| {
            refuse("--nodes needs more ports: lower --port, --kafka-port, --legacy-port, --cluster-port or the advertised ports")
        })
    };
    let mut cluster_ports = Vec::new();
    for number in 0..count {
        cluster_ports.push(behind(config.cluster_port, number)?);
    }
    let seed = |port: &u16| {
        let address = SocketAddr::new(config.address, *port).to_string();
        address.parse::<Address>().expect("it has host and port")
    };
    let seeds: Vec<Address> = cluster_ports.iter().map(seed).collect();
    let mut nodes = Vec::new();
    for (number, cluster_port) in (0..).zip(cluster_ports) {
        let name = directory::name(number + 1);
        let client_port = |first| match first {
            0 => Ok(0),
            port => behind(port, number),
        };
        let advertised = |first: Advertised| {
            let port = first.port.map(|port| behind(port, number)).transpose();
            port.map(|port| Advertised { port, ..first })
        };
        let (to_clients, to_nodes) = (&config.advertise_address, &config.advertise_cluster_address);
        let to_kafka = &config.advertise_kafka_address;
        let node = Config {
            advertise_kafka_address: to_kafka.clone().map(advertised).transpose()?,
            advertise_address: to_clients.clone().map(advertised).transpose()?,
            advertise_cluster_address: to_nodes.clone().map(advertised).transpose()?,
            port: client_port(config.port)?,
            legacy_port: config.legacy_port.map(client_port).transpose()?,
            kafka_port: config.kafka_port.map(client_port).transpose()?,
            cluster_port,
            seeds: seeds.clone(),
            bootstrap_expect: usize::from(count),
            data_dir: config.data_dir.iter().map(|dir| dir.join(&name)).collect(),
            node_id: name,
            ..config.clone()
        };
        node.validate()?;
        nodes.push(node);
    }
    if let Some(port) = shared_port(&nodes) {
        return Err(refuse(&format!(
            "two of the nodes would use port {port}: keep --port, --kafka-port, --legacy-port and --cluster-port at least {count} apart"
        )));
    }
    Ok(nodes)
}

fn shared_port(nodes: &[Config]) -> Option<u16> {
    let ports = nodes.iter().flat_map(|node| {
        let (port, cluster_port) = (Some(node.port), Some(node.cluster_port));
        [
            port,
            node.kafka_port,
            node.legacy_port,
            cluster_port,
            node.raft_port(),
        ]
    });
    let mut seen = BTreeSet::new();
    ports
        .flatten()
        .find(|port| *port != 0 && !seen.insert(*port))
}

fn data(config: &Config) -> String {
    if config.ephemeral {
        return "in memory, lost when this process ends".to_owned();
    }
    let dirs = config.data_dir.iter().map(|dir| dir.display().to_string());
    dirs.collect::<Vec<_>>().join(", ")
}

fn greeting(
    addresses: &[SocketAddr],
    kafka: &[SocketAddr],
    cluster: &str,
    config: &Config,
    access: &Access,
) -> String {
    let all = Vec::from_iter(addresses.iter().map(ToString::to_string)).join("  ");
    let first = addresses
        .first()
        .map(ToString::to_string)
        .unwrap_or_default();
    let Access {
        scheme,
        flags,
        grpcurl,
        kcat,
    } = access;
    let (kafka, kcat) = match Vec::from_iter(kafka.iter().map(ToString::to_string)).as_slice() {
        [] => Default::default(),
        all @ [first, ..] => (
            format!("  Kafka           {}\n", all.join("  ")),
            format!("  echo hello from kcat | kcat -P -b {first} -t demo{kcat}\n"),
        ),
    };
    let security = security::summary(config)
        .map(|it| format!("  security        {it}\n"))
        .unwrap_or_default();
    let data = data(config);
    let partitions = match addresses.len() {
        1 => String::new(),
        count => format!(" --partitions {count}"),
    };
    format!(
        "\
ready
  gRPC, gRPC-Web  {all}
{kafka}  console         {scheme}://{first}/
  HTTP            {scheme}://{first}/health  /cluster/status  /metrics
  data            {data}
  cluster         {cluster}
{security}
Try, in another terminal:
  kelda topic create demo{partitions}{flags} && echo hello | kelda produce demo{flags}
  kelda consume demo{flags} --follow
  {grpcurl} -d '{{\"topic\":\"demo\"}}' {first} kelda.v1.ConsumeService/Consume
{kcat}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    fn greeting(addresses: &[SocketAddr], context: Option<Context>) -> String {
        let config = Config::of_cluster();
        super::greeting(
            addresses,
            &[],
            "c",
            &config,
            &Access::of(&config, addresses, |_| context),
        )
    }

    #[test]
    fn the_commands_do_not_go_to_the_cluster_of_the_current_context() {
        let text = greeting(&[at(8080)], Some(Context::default()));
        assert!(
            text.contains("kelda produce demo --context none\n"),
            "{text}"
        );
    }

    #[test]
    fn the_commands_name_the_server_only_where_it_is_not_the_default() {
        let text = greeting(&[at(8080)], None);
        assert!(
            text.contains("kelda produce demo\n") && text.starts_with("ready\n"),
            "{text}"
        );
        let text = greeting(&[at(9000)], None);
        assert!(
            text.contains("kelda consume demo --server 127.0.0.1:9000 --follow\n"),
            "{text}"
        );
        let text = greeting(&[at(8080), at(8081)], None);
        assert!(
            text.contains("create demo --partitions 2 --server 127.0.0.1:8080,127.0.0.1:8081 "),
            "{text}"
        );
    }

    #[test]
    fn legacy_ports_are_consecutive_and_clash_with_no_port_of_another_node() {
        let ports = |legacy_port| {
            let config = Config {
                legacy_port,
                ..Config::of_cluster()
            };
            let nodes = cluster(&config, 2).map_err(|error| error.to_string())?;
            Ok::<_, String>(Vec::from_iter(nodes.iter().filter_map(|it| it.legacy_port)))
        };
        assert_eq!(ports(None), Ok(vec![]));
        assert_eq!(ports(Some(0)), Ok(vec![0, 0]));
        assert_eq!(ports(Some(8082)), Ok(vec![8082, 8083]));
        assert!(ports(Some(8081)).is_err_and(|it| it.contains("port 8081")));
    }

    #[test]
    fn kafka_ports_are_consecutive_and_the_greeting_has_a_line_for_kcat() {
        let config = |port| Config {
            kafka_port: Some(port),
            advertise_kafka_address: ":19092".parse().ok(),
            ..Config::of_cluster()
        };
        let second = &cluster(&config(9092), 2).expect("a cluster")[1];
        assert_eq!(second.kafka_port, Some(9093));
        assert_eq!(second.advertised_to_kafka().port, Some(19093));
        assert!(cluster(&config(8081), 2).is_err());
        let access = Access::of(second, &[at(8080)], |_| None);
        let text = super::greeting(&[at(8080)], &[at(9092)], "c", second, &access);
        assert!(
            text.ends_with("kcat -P -b 127.0.0.1:9092 -t demo\n"),
            "{text}"
        );
        assert!(!greeting(&[at(8080)], None).contains("kcat"));
    }

    #[test]
    fn nodes_of_one_process_have_names_ports_and_directories_of_their_own() {
        let base = Config::of_cluster();
        let nodes = cluster(&base, 3).expect("a cluster");
        let of = |node: &Config| {
            let directory = node.first_dir().display().to_string();
            (node.port, node.cluster_port, directory)
        };
        let nodes: Vec<_> = nodes.iter().map(of).collect();
        let expected = [(8080, 7946, 1), (8081, 7947, 2), (8082, 7948, 3)];
        let expected = expected.map(|(port, cluster, number)| {
            let directory = format!("kelda-data/node{number}");
            (port, cluster, directory)
        });
        assert_eq!(nodes, expected);
        for broken in [
            Config {
                cluster_port: 0,
                ..base.clone()
            },
            Config {
                port: 65_534,
                ..base.clone()
            },
            Config {
                seeds: vec!["a:1".parse().expect("an address")],
                ..base
            },
        ] {
            assert!(cluster(&broken, 3).is_err(), "{broken:?}");
        }
    }
}
