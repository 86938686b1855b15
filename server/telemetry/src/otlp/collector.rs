//! Where one signal goes, and how: the variables `OTEL_EXPORTER_OTLP_…`. No warning repeats an endpoint or a header, since
//! both may hold secrets.

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue, Uri};

use super::{signal::Signal, variables::Variables};

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const HEADERS_MAX: usize = 100;
/// Headers that describe the body, which only the exporter knows.
const RESERVED_HEADERS: [&str; 6] = [
    "content-encoding",
    "content-length",
    "content-type",
    "grpc-encoding",
    "te",
    "transfer-encoding",
];
/// Exporters of the specification besides `otlp`. To choose one of them is to choose no OTLP.
const OTHER_EXPORTERS: [&str; 7] = [
    "none",
    "console",
    "jaeger",
    "logging",
    "otlp/stdout",
    "prometheus",
    "zipkin",
];

#[derive(Clone, Debug)]
pub(super) struct Collector {
    pub(super) signal: Signal,
    /// With the path that requests go to.
    pub(super) url: Uri,
    pub(super) protocol: Protocol,
    pub(super) gzip: bool,
    /// The values are marked as sensitive, so `Debug` hides them.
    pub(super) headers: HeaderMap,
    /// How long one call may take.
    pub(super) timeout: Duration,
    pub(super) certificate: Option<PemFile>,
    pub(super) client_certificate: Option<PemFile>,
    pub(super) client_key: Option<PemFile>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Grpc,
    HttpProtobuf,
}

/// A file, and the variable that names it.
#[derive(Clone, Debug)]
pub(super) struct PemFile {
    pub(super) variable: String,
    pub(super) path: String,
}

/// The variables as one signal sees them: its own come before the common ones.
struct OfSignal<'a, 'v> {
    variables: &'a mut Variables<'v>,
    signal: Signal,
}

impl Collector {
    /// `None` if the signal is not exported. Without an endpoint no other variable is read.
    pub(super) fn read(
        variables: &mut Variables<'_>,
        flag: Option<&str>,
        signal: Signal,
    ) -> Option<Self> {
        let mut own = OfSignal { variables, signal };
        let (source, endpoint) = match flag {
            Some(flag) => ("--otlp-endpoint".to_owned(), flag.to_owned()),
            None => own.text("ENDPOINT")?,
        };
        if own.variables.boolean("OTEL_SDK_DISABLED") == Some(true) || !own.is_exported() {
            return None;
        }
        // The specification lets an exporter keep gRPC as its default, and released nodes have spoken nothing else.
        let protocol = own.first("PROTOCOL", protocol).unwrap_or(Protocol::Grpc);
        let Some(url) = own.url(&source, &endpoint, protocol) else {
            own.variables.warn(
                &source,
                "is not valid, so nothing is sent there: use a URL such as http://collector:4317",
            );
            return None;
        };
        let compression = own.first("COMPRESSION", |it, name| it.choice(name, &["gzip", "none"]));
        Some(Self {
            signal,
            url,
            protocol,
            gzip: compression == Some("gzip"),
            headers: own.headers(),
            timeout: own
                .first("TIMEOUT", Variables::timeout)
                .unwrap_or(CALL_TIMEOUT),
            certificate: own.file("CERTIFICATE"),
            client_certificate: own.file("CLIENT_CERTIFICATE"),
            client_key: own.file("CLIENT_KEY"),
        })
    }
}

impl<'v> OfSignal<'_, 'v> {
    fn is_exported(&mut self) -> bool {
        let signal = self.signal.name();
        let name = format!("OTEL_{}_EXPORTER", signal.to_ascii_uppercase());
        let exporters = self.variables.names(&name);
        let has = |exporter: &str| exporters.iter().any(|it| it == exporter);
        let is_default = !OTHER_EXPORTERS.into_iter().any(has);
        let is_exported = has("otlp") || (is_default && self.signal != Signal::Logs);
        for other in exporters.iter().filter(|it| *it != "otlp" && *it != "none") {
            let effect = match (is_exported, self.signal) {
                (true, _) => "are sent over OTLP",
                (false, Signal::Traces) => "are not sent",
                (false, Signal::Metrics) => "are only served at /metrics",
                (false, Signal::Logs) => "only go to stderr",
            };
            self.variables.warn(
                &name,
                &format!(
                    "has {other:?}, which is not supported, so {signal} {effect}: use otlp or none"
                ),
            );
        }
        is_exported
    }

    fn url(&mut self, source: &str, endpoint: &str, protocol: Protocol) -> Option<Uri> {
        let is_insecure = self.first("INSECURE", Variables::boolean) == Some(true);
        let scheme = match (endpoint.contains("://"), is_insecure) {
            (true, _) => "",
            (false, true) => "http://",
            (false, false) => "https://",
        };
        let url = parse_url(&format!("{scheme}{endpoint}"))?;
        let address = address(&url)?;
        if url.authority()?.as_str() != address {
            self.variables.warn(
                source,
                "has a user or a password, which is ignored: use OTEL_EXPORTER_OTLP_HEADERS",
            );
        }
        let query = url.query().map(|it| format!("?{it}")).unwrap_or_default();
        let path = match protocol {
            Protocol::Grpc => self.signal.grpc_path().to_owned(),
            Protocol::HttpProtobuf if source == self.own_name("ENDPOINT") => {
                format!("{}{query}", url.path())
            }
            Protocol::HttpProtobuf => {
                let base = url.path().trim_end_matches('/');
                format!("{base}/v1/{}{query}", self.signal.name())
            }
        };
        format!("{}://{address}{path}", url.scheme()?).parse().ok()
    }

    fn headers(&mut self) -> HeaderMap {
        let mut headers = HeaderMap::new();
        let Some((name, _)) = self.text("HEADERS") else {
            return headers;
        };
        for (number, pair) in (1..).zip(self.variables.pairs(&name)) {
            if number > HEADERS_MAX {
                self.variables.warn(
                    &name,
                    &format!("has more than {HEADERS_MAX} entries: the rest is ignored"),
                );
                break;
            }
            match pair.and_then(|(key, value)| header(&key, &value)) {
                Some((key, value)) => {
                    headers.append(key, value);
                }
                None => {
                    let problem = format!(
                        "has no usable header in entry {number}, which is ignored: use key=value,other=value"
                    );
                    self.variables.warn(&name, &problem);
                }
            }
        }
        headers
    }

    fn file(&mut self, setting: &str) -> Option<PemFile> {
        let (variable, path) = self.text(setting)?;
        Some(PemFile { variable, path })
    }

    /// The name and the value of the variable that counts.
    fn text(&mut self, setting: &str) -> Option<(String, String)> {
        self.first(setting, |it, name| Some((name.to_owned(), it.text(name)?)))
    }

    fn first<T>(
        &mut self,
        setting: &str,
        read: impl Fn(&mut Variables<'v>, &str) -> Option<T>,
    ) -> Option<T> {
        let names = [
            self.own_name(setting),
            format!("OTEL_EXPORTER_OTLP_{setting}"),
        ];
        names.iter().find_map(|name| read(self.variables, name))
    }

    fn own_name(&self, setting: &str) -> String {
        let signal = self.signal.name().to_ascii_uppercase();
        format!("OTEL_EXPORTER_OTLP_{signal}_{setting}")
    }
}

/// An `http` or `https` URL with a host.
pub(super) fn parse_url(text: &str) -> Option<Uri> {
    let url: Uri = text.parse().ok()?;
    let host = url.host()?;
    // A port that is no number would count as none.
    let is_port = url.port().is_some() || address(&url)? == host;
    let is_http = matches!(url.scheme_str()?, "http" | "https");
    (is_http && !host.is_empty() && is_port).then_some(url)
}

/// Host and port.
fn address(url: &Uri) -> Option<&str> {
    url.authority()?.as_str().rsplit('@').next()
}

fn protocol(variables: &mut Variables<'_>, name: &str) -> Option<Protocol> {
    if variables.text(name)?.eq_ignore_ascii_case("http/json") {
        // The endpoint is an HTTP port, where the default would fail.
        variables.warn(
            name,
            "is \"http/json\", which is not supported: http/protobuf is used instead",
        );
        return Some(Protocol::HttpProtobuf);
    }
    match variables.choice(name, &["grpc", "http/protobuf"])? {
        "grpc" => Some(Protocol::Grpc),
        _ => Some(Protocol::HttpProtobuf),
    }
}

fn header(key: &str, value: &str) -> Option<(HeaderName, HeaderValue)> {
    let (key, mut value): (HeaderName, HeaderValue) = (key.parse().ok()?, value.parse().ok()?);
    value.set_sensitive(true);
    (!value.is_empty() && !RESERVED_HEADERS.contains(&key.as_str())).then_some((key, value))
}
