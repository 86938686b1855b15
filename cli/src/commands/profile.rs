//! `kelda profile`: saves a profile of a node in a file.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Subcommand;
use kelda_server::telemetry::profile::{SECONDS_DEFAULT, SECONDS_MAX};
use rustix::fs::{Access, access};

use crate::{
    client::ClientOptions,
    commands::options::seconds,
    failure::{Exit, Failure},
    output::write_stderr,
    page,
};

/// How long a busy node may take to look up the names of functions, on top of `--timeout`.
const NAMES_WAIT: Duration = Duration::from_secs(60);

/// The kinds of profiles.
#[derive(Debug, Subcommand)]
pub(crate) enum Profile {
    /// Sample the call stacks of the first node of --server
    Cpu {
        /// How long to sample
        #[arg(long, value_name = "SECONDS", default_value_t = SECONDS_DEFAULT, value_parser = whole_seconds)]
        seconds: u64,
        /// File to write: a flame graph if its name ends in .svg, otherwise a profile for `go tool pprof`
        #[arg(short, long, value_name = "FILE", value_parser = file)]
        output: PathBuf,
    },
    /// Save the heap statistics of the first node of --server
    Heap {
        /// File to write, for `go tool pprof`
        #[arg(short, long, value_name = "FILE", value_parser = file)]
        output: PathBuf,
    },
}

impl Profile {
    /// Runs the command to its end.
    pub(crate) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let (path, wait, output) = match self {
            Self::Cpu { seconds, output } => {
                let format = if is_svg(&output) { "svg" } else { "pprof" };
                let path = format!("/debug/pprof/profile?seconds={seconds}&format={format}");
                (path, Duration::from_secs(seconds) + NAMES_WAIT, output)
            }
            Self::Heap { output } if is_svg(&output) => {
                let message = "heap statistics have no call stacks to draw: use -o heap.pb.gz";
                return Err(Failure::new(Exit::Usage, message));
            }
            Self::Heap { output } => ("/debug/pprof/heap".to_owned(), Duration::ZERO, output),
        };
        let name = output.display();
        let unwritable = |error| Failure::failed(format!("cannot write {name}: {error}"));
        check_writable(&output).map_err(unwritable)?;
        // Never the next one: its profile would be taken for that of the first.
        let servers = options.options().servers;
        let server = servers.first().map_or("", String::as_str);
        let response = page::get(
            server,
            &path,
            &options.target.security,
            options.timeout.saturating_add(wait),
        )
        .await?;
        if !response.status().is_success() {
            let message = page::refusal(&response).unwrap_or_else(|| response.status().to_string());
            return Err(Failure::failed(message).context(server));
        }
        fs::write(&output, response.body()).map_err(unwritable)?;
        write_stderr(&format!("wrote the profile of {server} to {name}"));
        Ok(())
    }
}

fn whole_seconds(text: &str) -> Result<u64, String> {
    let seconds = seconds(text)?;
    let whole = (1..=SECONDS_MAX).find(|whole| *whole as f64 == seconds);
    whole.ok_or_else(|| format!("expected whole seconds from 1 to {SECONDS_MAX}"))
}

/// Other commands take a format after `-o`, and that habit should not make a file named `json`.
fn file(name: &str) -> Result<PathBuf, &'static str> {
    match name.to_ascii_lowercase().as_str() {
        "" | "-" | "json" | "text" => Err("name a file, such as flame.svg or profile.pb.gz"),
        _ => Ok(name.into()),
    }
}

fn is_svg(file: &Path) -> bool {
    let extension = file.extension().unwrap_or_default();
    extension.eq_ignore_ascii_case("svg")
}

/// Finds a wrong path before the wait, and leaves an older profile as it is.
fn check_writable(file: &Path) -> io::Result<()> {
    if file.is_dir() {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    let directory = file.with_file_name(".");
    let changed = if file.exists() { file } else { &directory };
    Ok(access(changed, Access::WRITE_OK)?)
}
