//! The gateway's part in schedules: checks a call, and takes it to the home of its topic.

use kelda_admission::{
    Client,
    auth::{Authorizer, Mode},
};
use kelda_machine::{protocol, topic_config::validate_name};
use kelda_proto::{
    internal::v1::{
        SchedulesRequest, SchedulesResponse, home_request, home_response::Answer,
        schedules_request::Call,
    },
    v1::{self, ErrorReason, Schedule},
};
use kelda_telemetry::clock::now_ms;
use kelda_types::{
    PartitionNumber,
    access::{Operation, Principal, Resource},
};
use prost::Message as _;

use super::{Jobs, config, creator, store, without_item};
use crate::{
    Error, Proof, Throttle, Visibility,
    error::ScheduleError,
    may,
    transactions::{HOMES, home_of},
};

/// A page ends with the schedule that takes it to this size.
pub const SCHEDULES_PAGE_BYTES_MAX: usize = 512 << 10;
pub(super) const PAGE_SIZE_MAX: usize = 100;

impl Jobs {
    /// Creates or replaces a schedule. Replacing that of another principal needs manage on the topic.
    pub async fn put_schedule(
        &self,
        proof: &Proof<may::Produce>,
        throttle: &Throttle,
        client: &Client,
        mut put: v1::PutScheduleRequest,
    ) -> Result<v1::PutScheduleResponse, Error> {
        proof.check_covers(&put.topic)?;
        let caller = proof.authorizer();
        if let Some(named) = &put.creator {
            Proof::<may::Admin>::for_cluster(caller).await?;
            creator::check(named)?;
        }
        put.creator = creator::choose(put.creator, caller, self.lookup.catalog().access());
        put.creator.iter().try_for_each(creator::check_size)?;
        config::check_name("name", &put.name)?;
        let given = put.config.take().unwrap_or_default();
        config::check(put.config.insert(given.with_defaults()))?;
        let new = store::replaced(Schedule::default(), &put, now_ms())?;
        self.lookup.require_protocol(protocol::THIRD).await?;
        match self.try_job(caller, throttle, client, &new).await {
            // A restore stores the schedules before it opens their topics.
            Err(error) if error.reason() == ErrorReason::TopicRestoring => {}
            Err(error) if put.validate_only && error.reason() == ErrorReason::UnknownTopic => {}
            tried => tried?,
        }
        let (schedule, created) = if put.validate_only {
            (Some(new), false)
        } else {
            let mut response = self
                .change(caller, &new.topic, &new.name, Call::Put(put))
                .await?;
            (response.schedules.pop(), response.created)
        };
        let schedule = schedule.map(|it| creator::redact(it, caller));
        Ok(v1::PutScheduleResponse { schedule, created })
    }

    /// Fails if the topic would refuse the job.
    async fn try_job(
        &self,
        caller: &Authorizer,
        throttle: &Throttle,
        client: &Client,
        schedule: &Schedule,
    ) -> Result<(), Error> {
        let found = self.lookup.find_topic(&schedule.topic, None).await?;
        let job = config::job(schedule, found.topic.id.0, now_ms());
        self.transactions
            .prepare(caller, throttle, client, job)
            .await
            .map(drop)
            .map_err(without_item)
    }

    /// Pauses or resumes a schedule, for its creator with produce, or with manage on the topic.
    pub async fn pause_schedule(
        &self,
        caller: &Authorizer,
        pause: v1::PauseScheduleRequest,
    ) -> Result<v1::PauseScheduleResponse, Error> {
        let (topic, name) = (pause.topic.clone(), pause.name.clone());
        let changed = self
            .change(caller, &topic, &name, Call::Pause(pause))
            .await?
            .schedules
            .pop();
        let schedule = changed.map(|it| creator::redact(it, caller));
        Ok(v1::PauseScheduleResponse { schedule })
    }

    /// Deletes a schedule, with the rights of [`Jobs::pause_schedule`].
    pub async fn delete_schedule(
        &self,
        caller: &Authorizer,
        delete: v1::DeleteScheduleRequest,
    ) -> Result<v1::DeleteScheduleResponse, Error> {
        let (topic, name) = (delete.topic.clone(), delete.name.clone());
        self.change(caller, &topic, &name, Call::Delete(delete))
            .await?;
        Ok(v1::DeleteScheduleResponse {})
    }

    async fn change(
        &self,
        caller: &Authorizer,
        topic: &str,
        name: &str,
        call: Call,
    ) -> Result<SchedulesResponse, Error> {
        let mut only_of = None;
        // With `--auth report` all is allowed, and the report should name the least grant.
        let manages = caller.allows(Operation::Manage, Resource::Topic(topic));
        if manages && caller.mode() == Mode::Enforce {
            Proof::<may::Manage>::for_name(caller, topic).await?;
        } else {
            Proof::<may::Produce>::for_name(caller, topic).await?;
            only_of = Some(caller.principal().map_or("", Principal::as_str).to_owned());
        }
        config::check_name("name", name)?;
        let topic_id = self.lookup.find(topic, None).await?.topic.id.0;
        if !self.homes.exists(matches!(call, Call::Put(_))).await? {
            let (topic, name) = (topic.to_owned(), name.to_owned());
            return Err(ScheduleError::Unknown { topic, name }.into());
        }
        let (home, call) = (home_of(topic.as_bytes()), Some(call));
        let mut request = SchedulesRequest {
            topic_id,
            only_of,
            call,
        };
        let response = self.ask(home, request.clone()).await?;
        if !response.is_foreign {
            return Ok(response);
        }
        // This words and audits the refusal, unless the grant is just arriving.
        Proof::<may::Manage>::for_name(caller, topic).await?;
        request.only_of = None;
        self.ask(home, request).await
    }

    /// A page of the schedules that the caller may see, home after home. Its token names the last of them.
    pub async fn list_schedules(
        &self,
        caller: &Authorizer,
        list: v1::ListSchedulesRequest,
    ) -> Result<v1::ListSchedulesResponse, Error> {
        let mut homes = 0..HOMES.cast_signed();
        if !list.topic.is_empty() {
            Proof::<may::Describe>::for_name(caller, &list.topic).await?;
            self.lookup.find(&list.topic, None).await?;
            let home = home_of(list.topic.as_bytes()).0;
            homes = home..home + 1;
        }
        homes.start = homes.start.max(first_home(&list.page_token)?);
        let size = match usize::try_from(list.page_size) {
            Ok(size @ 1..PAGE_SIZE_MAX) => size,
            Ok(_) => PAGE_SIZE_MAX,
            Err(_) => return Err(Error::invalid("page_size", "must not be negative")),
        };
        let mut page = v1::ListSchedulesResponse::default();
        match self.homes.exists(false).await {
            Ok(false) | Err(Error::NotUpgraded { .. }) => return Ok(page),
            exists => exists?,
        };
        let (visible, mut rest, mut bytes) = (Visibility::of(caller), list, 0);
        while !homes.is_empty() {
            let request = SchedulesRequest {
                call: Some(Call::List(rest.clone())),
                ..Default::default()
            };
            let found = self
                .ask(PartitionNumber(homes.start), request)
                .await?
                .schedules;
            let last = found.get(PAGE_SIZE_MAX - 1);
            homes.start += i32::from(last.is_none());
            rest.page_token = last.map(token).unwrap_or_default();
            for schedule in found.into_iter().filter(|it| visible.has_topic(&it.topic)) {
                if page.schedules.len() == size || bytes >= SCHEDULES_PAGE_BYTES_MAX {
                    page.next_page_token = page.schedules.last().map(token).unwrap_or_default();
                    return Ok(page);
                }
                bytes += schedule.encoded_len();
                page.schedules.push(creator::redact(schedule, caller));
            }
        }
        Ok(page)
    }

    async fn ask(
        &self,
        home: PartitionNumber,
        request: SchedulesRequest,
    ) -> Result<SchedulesResponse, Error> {
        match self
            .homes
            .call(home, home_request::Call::Schedules(request))
            .await?
        {
            Some(Answer::Schedules(response)) => Ok(response),
            _ => Err(Error::Internal {
                detail: "the home answered another call".to_owned(),
            }),
        }
    }
}

fn token(last: &Schedule) -> String {
    store::path(&last.topic, &last.name)
}

fn first_home(token: &str) -> Result<i32, Error> {
    match token.split_once('/') {
        None if token.is_empty() => Ok(0),
        Some((topic, name)) if validate_name(topic).and(validate_name(name)).is_ok() => {
            Ok(home_of(topic.as_bytes()).0)
        }
        _ => Err(Error::invalid(
            "page_token",
            "must come from the previous response",
        )),
    }
}
