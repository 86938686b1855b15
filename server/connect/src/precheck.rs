//! Lets the service refuse a produce by its topic, or tell of its type, before the records are translated for it.

use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use http::Extensions;
use serde::Deserialize;
use tonic::Status;

use crate::error::malformed;

pub(crate) const PRODUCE_REQUESTS: [&str; 2] =
    ["kelda.v1.ProduceRequest", "kelda.v1.PutKeyRequest"];

type Check = dyn Fn(&str) -> BoxFuture<'static, Result<(), Status>> + Send + Sync;
type HasField =
    dyn Fn(&str, &'static str) -> BoxFuture<'static, Result<bool, Status>> + Send + Sync;

/// Among the extensions of a produce. The service fills it in before it reads the request, if it checks permissions.
#[derive(Clone, Default)]
pub struct Precheck(Arc<OnceLock<Box<Check>>>);

/// Among the extensions of a produce whose records depend on the fields of the topic's type. The service fills it in likewise.
#[derive(Clone, Default)]
pub struct FieldCheck(Arc<OnceLock<Box<HasField>>>);

#[derive(Deserialize)]
#[serde(expecting = "an object")]
struct Addressed {
    topic: Option<String>,
}

impl Precheck {
    /// Puts an empty one among these extensions.
    pub fn offer(extensions: &mut Extensions) -> Self {
        extensions.get_or_insert_default::<Self>().clone()
    }

    /// Gives it the check of a topic. Only the first one counts.
    pub fn set(
        &self,
        check: impl Fn(&str) -> BoxFuture<'static, Result<(), Status>> + Send + Sync + 'static,
    ) {
        self.0.get_or_init(|| Box::new(check));
    }

    pub(crate) fn is_set(&self) -> bool {
        self.0.get().is_some()
    }

    /// Asks the service about a topic.
    ///
    /// # Errors
    /// Its refusal.
    pub async fn run(&self, topic: &str) -> Result<(), Status> {
        match self.0.get() {
            Some(check) => check(topic).await,
            None => Ok(()),
        }
    }
}

impl FieldCheck {
    /// Gives it the check of a topic and a name. Only the first one counts.
    pub fn set(
        &self,
        check: impl Fn(&str, &'static str) -> BoxFuture<'static, Result<bool, Status>>
        + Send
        + Sync
        + 'static,
    ) {
        self.0.get_or_init(|| Box::new(check));
    }

    /// Asks the service whether the type of a topic has a field of this name in JSON.
    ///
    /// # Errors
    /// Its refusal.
    pub async fn run(&self, topic: &str, name: &'static str) -> Result<bool, Status> {
        match self.0.get() {
            Some(check) => check(topic, name).await,
            None => Ok(false),
        }
    }
}

/// The topic of a produce in JSON. All else is skipped, which takes no memory.
pub(crate) fn topic_in(json: &[u8], message_name: &str) -> Result<String, Status> {
    let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
    if json.trim_ascii().is_empty() {
        return Ok(String::new());
    }
    let invalid = |error| malformed(&format!("the JSON is not a valid {message_name}: {error}"));
    let found: Addressed = serde_json::from_slice(json).map_err(invalid)?;
    Ok(found.topic.unwrap_or_default())
}
