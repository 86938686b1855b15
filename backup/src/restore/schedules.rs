//! Restores schedules. They go on with their next tick from now, since the lost cluster may have run the earlier ones.

use kelda_client::Code;
use kelda_proto::v1::{AuthMode, PutScheduleRequest, Schedule};

use super::{Restored, Run, Target};
use crate::Error;

/// Call this before the topics open, since a second run skips open ones.
pub(super) async fn put(
    run: &Run<'_>,
    targets: &[Target<'_>],
    restored: &mut Restored,
) -> Result<(), Error> {
    for Target { saved, topic } in targets {
        let all = run.manifest.schedules.iter().map(|it| &it.0);
        for schedule in all.filter(|it| it.topic == saved.name) {
            let name = format!("{}/{}", topic.name, schedule.name);
            let is_paused = put_one(run, &topic.name, schedule).await;
            let is_paused = is_paused.map_err(Error::cannot(format!("restore schedule {name}")))?;
            restored.schedules += 1;
            restored
                .paused_schedules
                .extend((is_paused && !schedule.paused).then_some(name));
        }
    }
    Ok(())
}

/// Returns whether it is paused. A schedule does not start by itself on a copy of its topic, or with the caller's rights in place
/// of its creator's.
async fn put_one(
    run: &Run<'_>,
    topic: &str,
    saved: &Schedule,
) -> Result<bool, kelda_client::Error> {
    let lacks_creator = saved.creator.is_none() && run.mode == AuthMode::Enforce;
    let mut request = PutScheduleRequest {
        topic: topic.to_owned(),
        name: saved.name.clone(),
        config: saved.config.clone(),
        paused: Some(saved.paused || topic != saved.topic || lacks_creator),
        if_not_exists: true,
        creator: saved.creator.clone(),
        ..Default::default()
    };
    let schedules = run.client.schedules();
    let response = match schedules.put(request.clone()).await {
        // Only an administrator may name a creator.
        Err(error) if error.code() == Code::PermissionDenied => {
            (request.creator, request.paused) = (None, Some(true));
            schedules.put(request).await
        }
        response => response,
    };
    Ok(response?.schedule.is_some_and(|it| it.paused))
}
