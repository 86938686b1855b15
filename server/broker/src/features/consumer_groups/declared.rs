//! The gateway's part in declared values: creates a consumer group with them, and tells a member how its own differ.

use std::time::Duration;

use futures::FutureExt as _;
use kelda_machine::{
    consumer_group::{self, FILTER_SETTING, Refusal},
    protocol,
};
use kelda_proto::{
    internal::v1::GroupCreate,
    v1::{ConsumerGroup, CreateGroupRequest, CreateGroupResponse, ErrorReason, SettingOverride},
};

use super::{ConsumerGroupCaller, coordinator::declared::prepare, redact::redact_group};
use crate::{Error, may, proof::HIDDEN_NAME, random};

/// The message of an error has room for two filters of this size.
const SHOWN_BYTES_MAX: usize = 120;
/// Of longer ones, it shows so much before their first difference.
const CONTEXT_BYTES: usize = 40;

impl<P> ConsumerGroupCaller<P> {
    /// Fails while a coordinator may not know declared values. Such a one would also ignore `validate_only`.
    pub async fn check_declaring(&self) -> Result<(), Error> {
        let is_behind = || self.gateway.catalog.view().protocol() < protocol::THIRD;
        if is_behind() {
            self.gateway.lookup.catch_up_soon().boxed().await?;
        }
        if is_behind() {
            return Err(Error::NotUpgraded {
                protocol: protocol::THIRD,
            });
        }
        Ok(())
    }
}

impl<P: may::Creating> ConsumerGroupCaller<P> {
    /// Creates the consumer group, and declares the values that the request names.
    pub async fn create(&self, request: CreateGroupRequest) -> Result<CreateGroupResponse, Error> {
        self.check_declaring().await?;
        self.require_topics(request.topics.as_ref()).await?;
        self.reader.admit_filter(request.filter()).await?;
        // Another node may have just created a topic, and the start must apply to it.
        self.gateway.lookup.catch_up_soon().await?;
        let create = GroupCreate {
            request: Some(request.clone()),
            id: random()?,
        };
        let consumer = self.consumer();
        let creating = self.call_once(&create, Duration::ZERO, consumer.as_ref());
        let mut response = match creating.await {
            Err(error) if request.validate_only && error.reason() == ErrorReason::UnknownGroup => {
                self.would_create(&request).boxed().await?
            }
            response => response?,
        };
        if let Some(group) = &mut response.group {
            redact_group(&self.proof.visibility(), group, false);
        }
        Ok(response)
    }

    /// It needs no coordinator, so a dry run does not even create the topic of consumer groups.
    async fn would_create(
        &self,
        request: &CreateGroupRequest,
    ) -> Result<CreateGroupResponse, Error> {
        let catalog = &self.gateway.catalog;
        let starts = prepare(&self.reader, catalog.view(), request).await?;
        let mut trial = consumer_group::ConsumerGroup::default();
        let created = trial.create_declared((request, 0), &starts, &catalog.view());
        Ok(CreateGroupResponse {
            created: created.map_err(|refusal| self.refused(refusal))?,
            group: Some(ConsumerGroup {
                name: self.group().to_owned(),
                ..trial.summary()
            }),
        })
    }
}

impl<P: may::OnGroup> ConsumerGroupCaller<P> {
    /// Hides the declared filter from a caller that may not see it.
    pub(super) async fn redact_overrides(&self, overrides: &mut [SettingOverride]) {
        let is_filter = |it: &&mut SettingOverride| it.setting == FILTER_SETTING;
        if let Some(filter) = overrides.iter_mut().find(is_filter)
            && !filter.declared.is_empty()
            && !self.sees_all_topics().boxed().await.unwrap_or(false)
        {
            HIDDEN_NAME.clone_into(&mut filter.declared);
        }
    }

    /// Adds both filters to the refusal of a member that has asked for another. A coordinator names none, since it does not know
    /// what the caller may see.
    pub(super) async fn show_filters(&self, error: Error, asked: &str) -> Error {
        if !error
            .to_string()
            .ends_with(&Refusal::OtherFilter.to_string())
        {
            return error;
        }
        let (Ok(mut group), Ok(sees_all)) = (self.summary().await, self.sees_all_topics().await)
        else {
            return error;
        };
        if !sees_all && !group.filter.is_empty() {
            HIDDEN_NAME.clone_into(&mut group.filter);
        }
        self.refused(Refusal::FilterMismatch(mismatch(&group, asked)))
    }
}

/// The words after the name of the consumer group.
fn mismatch(group: &ConsumerGroup, asked: &str) -> String {
    let [own, asked] = excerpts([&group.filter, asked]);
    let own = match &*own {
        "" => "no filter".to_owned(),
        own => format!("the filter `{own}`"),
    };
    let other_way = if group.declared.iter().any(|it| it == FILTER_SETTING) {
        "follow the declared one with follow_declared_filter (--follow-declared-filter)"
    } else {
        "leave it out; follow_declared_filter (--follow-declared-filter) holds only once a filter is declared"
    };
    format!(
        "has {own}, but this member asks for `{asked}`: declare that with kelda group alter {} --filter, or {other_way}",
        group.name
    )
}

/// Each filter in one line. Long ones are cut to the place where they begin to differ.
fn excerpts(filters: [&str; 2]) -> [String; 2] {
    let lines = filters.map(|it| Vec::from_iter(it.lines().map(str::trim)).join(" "));
    let pairs = lines[0].bytes().zip(lines[1].bytes());
    let common = pairs.take_while(|(a, b)| a == b).count();
    lines.map(|line| {
        if line.len() <= SHOWN_BYTES_MAX {
            return line;
        }
        let from = common.saturating_sub(CONTEXT_BYTES);
        let shown = from..from + SHOWN_BYTES_MAX;
        let kept = line.char_indices().filter(|(at, _)| shown.contains(at));
        let mark = |is_cut| if is_cut { "…" } else { "" };
        format!(
            "{}{}{}",
            mark(from > 0),
            String::from_iter(kept.map(|(_, character)| character)),
            mark(shown.end < line.len())
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_filters_are_shown_in_one_line_where_they_differ() {
        let long = |middle| format!("{0}\n  {middle}\n{0}", "ä".repeat(1000));
        let shown = excerpts([&long("a > 1"), &long("a > 2")]);
        for (shown, wanted) in shown.iter().zip(["ä a > 1 ä", "ä a > 2 ä"]) {
            assert!(shown.contains(wanted) && shown.len() < 130, "{shown}");
        }
    }
}
