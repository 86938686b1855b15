//! Lets the service refuse a produce by its topic, or tell of its type, before the records are translated for it.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use futures::future::BoxFuture;
use http::Extensions;
use serde::{
    Deserialize, Deserializer,
    de::{IgnoredAny, SeqAccess, Visitor},
};
use tonic::Status;

use crate::error::malformed;

const TRANSACT_REQUEST: &str = "kelda.v1.TransactRequest";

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

#[derive(Deserialize)]
#[serde(expecting = "an object")]
struct Appending {
    appends: Option<First>,
}

/// The first item of a list.
struct First(Option<Addressed>);

impl<'de> Deserialize<'de> for First {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Self(None))
    }
}

impl<'de> Visitor<'de> for First {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        let first = items.next_element()?;
        while items.next_element::<IgnoredAny>()?.is_some() {}
        Ok(Self(first))
    }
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

/// The topic of a produce in JSON, or of a transaction's first append. All else is skipped, which takes no memory.
pub(crate) fn topic_in(json: &[u8], message_name: &str) -> Result<Option<String>, Status> {
    let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
    let is_transaction = message_name == TRANSACT_REQUEST;
    if json.trim_ascii().is_empty() {
        return Ok((!is_transaction).then(String::new));
    }
    let invalid = |error| malformed(&format!("the JSON is not a valid {message_name}: {error}"));
    let found = if is_transaction {
        let request: Appending = serde_json::from_slice(json).map_err(invalid)?;
        request.appends.and_then(|it| it.0)
    } else {
        Some(serde_json::from_slice::<Addressed>(json).map_err(invalid)?)
    };
    Ok(found.map(|it| it.topic.unwrap_or_default()))
}
