//! `kelda init`.

use std::path::PathBuf;

use clap::Args;
use kelda_server::{
    config::secrets::{ADMIN_TOKEN, CA, CA_KEY, CERTIFICATE, CLIENT_CA, CLUSTER_KEY, KEY},
    telemetry::clock::now_ms,
};
use kelda_tls::{AUTHORITY_LIFETIME, Authority, SERVER_LIFETIME, Validity};

use super::{
    Directory, admin, authority, cluster_key,
    host::{self, Host},
};
use crate::{
    client::{
        ClientOptions, DEFAULT_SERVER,
        contexts::{self, Context, Contexts},
    },
    commands::context::note_overrides,
    failure::Failure,
    files::{self, Content},
    output::{shell_word, write_stderr, write_stdout},
    page,
    printable::printable_lines,
};

/// Write the secrets of a cluster, for `kelda serve --secrets`: its key, certificates and an administrator's token
///
/// It overwrites nothing. It also saves a context with the hosts, the CA and the token, which becomes the current one if
/// there is none. The context has the name of the directory, or that of --context.
#[derive(Debug, Args)]
pub(crate) struct Init {
    #[command(flatten)]
    directory: Directory,
    /// Names or IP addresses at which clients reach the nodes, separated by commas; loopback is always included
    ///
    /// A port, as in kelda1:9000, goes into the context; the default is 8080. A name may be a wildcard: '*.example.com'.
    #[arg(long, alias = "hosts", value_name = "NAME", value_delimiter = ',')]
    host: Vec<Host>,
    /// Adopt the keys of a running cluster instead of making a new cluster key
    #[arg(long, value_name = "FILE")]
    gossip_key_file: Option<PathBuf>,
    /// Save no context
    #[arg(long)]
    no_context: bool,
}

impl Init {
    pub(crate) fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let name = options
            .named_context()
            .map(contexts::name)
            .transpose()
            .map_err(Failure::usage)?;
        if let Some(name) = &name
            && Contexts::load()?.contexts.contains_key(name)
        {
            return Err(Failure::failed(format!(
                "context {name} exists: delete it, or choose another name"
            )));
        }
        let hosts = host::names(&[], &self.host);
        let end = self.write(&hosts)?;
        let declines = self.no_context || (options.is_typed("context") && name.is_none());
        // The secrets are complete, and a second run would refuse them: so this is no failure.
        let warn = |failure| write_stderr(&format!("warning: saved no context: {failure}"));
        let saved = if declines {
            None
        } else {
            self.save_context(name).map_err(warn).ok()
        };
        let (context, flags) = match saved {
            Some((name, true)) => {
                note_overrides();
                (
                    format!("saved context {name}, the current one\n"),
                    String::new(),
                )
            }
            Some((name, false)) => (
                format!(
                    "saved context {name}; to make it the current one: kelda context use {name}\n"
                ),
                format!(" --context {name}"),
            ),
            None => {
                let [ca, token] = [CA, ADMIN_TOKEN].map(|it| shell_word(&self.directory.file(it)));
                (
                    String::new(),
                    format!(" --server {DEFAULT_SERVER} --ca-file {ca} --token-file {token}"),
                )
            }
        };
        let (directory, hosts) = (shell_word(&self.directory.path), hosts.join(", "));
        let text = format!(
            "\
wrote the secrets of a cluster to {directory}
  for every node  cluster.key, tls.crt, tls.key, client-ca.crt, admin.sha256
  for clients     ca.crt
  only for you    operator/admin.token, operator/ca.key
  certificate     for {hosts}, until {end}
{context}
Start a node. For other machines to reach it, add --address with one of its IP addresses:
  kelda serve --secrets {directory}

Try, in another terminal:
  kelda topic create orders{flags}
  kelda auth token create app --produce orders{flags}
"
        );
        write_stdout(printable_lines(&text).as_bytes())
    }

    /// Writes the directory. Returns when its certificate expires.
    fn write(&self, hosts: &[String]) -> Result<String, Failure> {
        let keys = match &self.gossip_key_file {
            Some(file) => cluster_key::read(file)?,
            None => vec![cluster_key::generate()?],
        };
        let authority = Authority::generate(Validity::new(now_ms(), AUTHORITY_LIFETIME))?;
        let server = authority.server(hosts, Validity::new(now_ms(), SERVER_LIFETIME))?;
        let (ca, file) = (authority.pem(), |name| self.directory.file(name));
        let [token, hash] = admin::generate(&self.directory)?;
        files::create(&[
            Content::secret(file(CLUSTER_KEY), cluster_key::text(&keys)),
            Content::secret(file(CA_KEY), &ca.key),
            Content::public(file(CA), &ca.certificate),
            Content::public(file(CLIENT_CA), &ca.certificate),
            token,
            hash,
            // Last, since no node starts without them.
            Content::secret(file(KEY), &server.key),
            Content::public(file(CERTIFICATE), &server.certificate),
        ])?;
        authority::expiry(&server)
    }

    /// Returns the name of the context, and whether it is the current one.
    fn save_context(&self, name: Option<String>) -> Result<(String, bool), Failure> {
        let directory = self.directory.path.canonicalize()?;
        let mut context = Context {
            servers: host::distinct(self.host.iter().filter_map(Host::server)),
            ca_file: Some(directory.join(CA)),
            token_file: Some(directory.join(ADMIN_TOKEN)),
            ..Context::default()
        };
        if context.servers.is_empty() {
            context.servers.push(DEFAULT_SERVER.to_owned());
        } else if !context.servers.iter().any(|it| page::is_loopback(it)) {
            // A node listens only on loopback until it is given an address.
            context.local_server = self.host.first().map(|it| format!("127.0.0.1:{}", it.port));
        }
        let wanted = name.or_else(|| contexts::name(directory.file_name()?.to_str()?).ok());
        let wanted = wanted.unwrap_or_else(|| "default".to_owned());
        Contexts::update(|all| {
            // One of an earlier directory in this place has lost its files, and is replaced.
            let is_free = |name: &String| {
                all.contexts
                    .get(name)
                    .is_none_or(|it| it.token_file == context.token_file)
            };
            let numbered = (2..=u32::MAX).map(|number| format!("{wanted}-{number}"));
            let name = [wanted.clone()].into_iter().chain(numbered).find(is_free);
            let name = name.expect("the file has fewer contexts than there are numbers");
            all.contexts.insert(name.clone(), context);
            let is_current = *all.current.get_or_insert_with(|| name.clone()) == name;
            Ok((name, is_current))
        })
    }
}
