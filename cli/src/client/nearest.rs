//! Finds the name that a mistyped one stands for. The candidates come from the caller's own lists, so none is hidden from it.

use std::time::Duration;

use kelda_client::Client;
use kelda_proto::v1::{ListGroupsRequest, ListTopicsRequest};
use tokio::time::timeout;

use super::ClientOptions;
use crate::failure::{Failure, NameKind};

/// How long the search may delay an error.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(5);
/// Pages of up to 1,000 names that the search reads.
const PAGES_MAX: usize = 20;
/// Names that differ in more characters are different names.
const EDITS_MAX: usize = 3;

impl ClientOptions {
    /// Adds the nearest name to a failure that a mistyped one may have caused.
    pub(crate) async fn suggest(&self, failure: Failure) -> Failure {
        let search = async {
            let name = failure.suspect()?;
            let client = self.connect().await.ok()?;
            visible(&client, name.kind, &name.text).await
        };
        match timeout(SEARCH_TIME_MAX, Box::pin(search)).await {
            Ok(Some(nearest)) => failure.did_you_mean(&nearest),
            _ => failure,
        }
    }
}

/// Says that a topic does not exist, and which one may be meant.
pub(crate) async fn no_topic(client: &Client, name: &str) -> String {
    let search = Box::pin(visible(client, NameKind::Topic, name));
    match timeout(SEARCH_TIME_MAX, search).await {
        Ok(Some(nearest)) => format!("topic {name} does not exist (did you mean {nearest}?)"),
        _ => format!("topic {name} does not exist"),
    }
}

/// The name that needs the fewest edits, if a slip explains them. None if `typed` is one of the names.
pub(crate) fn among<'a>(
    typed: &str,
    names: impl Iterator<Item = &'a String>,
) -> Option<&'a String> {
    let lower = typed.to_lowercase();
    // Every name of one letter is one edit away from every other.
    let edits_max = (lower.len() / 3).clamp(usize::from(lower.len() > 1), EDITS_MAX);
    let (edits, _, nearest) = names
        .filter(|it| it.len().abs_diff(lower.len()) <= edits_max)
        .map(|it| {
            (
                strsim::osa_distance(&lower, &it.to_lowercase()),
                it != typed,
                it,
            )
        })
        .min()?;
    (edits <= edits_max && nearest != typed).then_some(nearest)
}

async fn visible(client: &Client, kind: NameKind, typed: &str) -> Option<String> {
    let (mut names, mut page_token) = (Vec::new(), String::new());
    for _ in 0..PAGES_MAX {
        page_token = read_page(client, kind, page_token, &mut names).await?;
        if page_token.is_empty() {
            break;
        }
    }
    among(typed, names.iter()).cloned()
}

/// Returns the token of the next page. A hint is not worth a retry, so this uses the bare stubs.
async fn read_page(
    client: &Client,
    kind: NameKind,
    page_token: String,
    names: &mut Vec<String>,
) -> Option<String> {
    if kind == NameKind::ConsumerGroup {
        let request = ListGroupsRequest {
            page_token,
            ..Default::default()
        };
        let page = client.group_service().list_groups(request).await;
        let page = page.ok()?.into_inner();
        names.extend(page.groups.into_iter().map(|it| it.name));
        return Some(page.next_page_token);
    }
    let request = ListTopicsRequest {
        page_token,
        ..Default::default()
    };
    let page = client.topic_service().list_topics(request).await;
    let page = page.ok()?.into_inner();
    let topics = page.topics.into_iter();
    let wanted = topics.filter(|it| kind == NameKind::Topic || it.schema.is_some());
    names.extend(wanted.map(|it| it.name));
    Some(page.next_page_token)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_slip_gets_a_suggestion() {
        let names = ["Audit", "audit", "orders", "orders-eu", "t"].map(str::to_owned);
        for (typed, wanted) in [
            ("order", Some("orders")),
            ("odrers", Some("orders")),
            ("ORDERS", Some("orders")),
            ("orders_eu", Some("orders-eu")),
            ("T", Some("t")),
            ("audit", None),
            ("orders", None),
            ("offices", None),
            ("u", None),
            ("", None),
        ] {
            let found = among(typed, names.iter());
            assert_eq!(found.map(String::as_str), wanted, "{typed}");
        }
    }
}
