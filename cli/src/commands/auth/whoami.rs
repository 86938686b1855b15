//! `kelda auth whoami`.

use clap::Args;
use kelda_proto::v1::AuthMode;
use kelda_server::telemetry::clock::now_ms;
use serde::Serialize;

use super::view::{GrantView, grant_table, moment, names};
use crate::{
    client::{ClientOptions, token::GROUPS_OMITTED},
    failure::Failure,
    output::{OutputOption, pairs, write_stderr},
    parse::duration::human,
};

/// The caller is warned when its token has less left.
const SOON_MS: i64 = 7 * 24 * 3600 * 1000;

/// Show the caller as the broker sees it, with its grants
///
/// JSON: principal, groups, token_id, expire_time_ms, mode (off, report or enforce), grants (the first 1,000, as in auth grants),
/// grant_count, grants_age_ms, groups_omitted.
#[derive(Debug, Args)]
pub(crate) struct Whoami {
    #[command(flatten)]
    output: OutputOption,
}

#[derive(Serialize)]
struct Caller {
    principal: String,
    groups: Vec<String>,
    token_id: Option<String>,
    expire_time_ms: Option<i64>,
    mode: &'static str,
    grants: Vec<GrantView>,
    grant_count: i32,
    grants_age_ms: i64,
    groups_omitted: bool,
}

impl Whoami {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let response = options.connect().await?.auth().who_am_i().await?;
        let (mode, meaning) = match response.mode() {
            AuthMode::Off => ("off", "ignores credentials, and allows every call"),
            AuthMode::Report => ("report", "allows calls without a grant, and audits them"),
            AuthMode::Enforce | AuthMode::Unspecified => {
                ("enforce", "refuses calls without a grant")
            }
        };
        let caller = Caller {
            principal: response.principal,
            groups: response.groups,
            token_id: response.token_id,
            expire_time_ms: response.expire_time_ms,
            mode,
            grants: GrantView::all(&response.grants)?,
            grant_count: response.grant_count,
            grants_age_ms: response.grants_age_ms,
            groups_omitted: response.groups_omitted,
        };
        self.output.output.print(&caller, |it| it.text(meaning))?;
        if caller.groups_omitted {
            write_stderr(&format!("warning: {GROUPS_OMITTED}"));
        }
        if let (Some(_), Some(end_ms)) = (&caller.token_id, caller.expire_time_ms)
            && end_ms < now_ms() + SOON_MS
        {
            write_stderr(&format!(
                "warning: this token expires at {}",
                moment(end_ms)
            ));
        }
        Ok(())
    }
}

impl Caller {
    fn text(&self, meaning_of_mode: &str) -> String {
        let (count, age) = (self.grant_count, human(self.grants_age_ms / 1000 * 1000));
        let mut text = pairs(&[
            ("principal", self.principal.clone()),
            ("member of", names(&self.groups)),
            ("token", names(self.token_id.as_slice())),
            (
                "expires",
                self.expire_time_ms.map_or("never".to_owned(), moment),
            ),
            ("mode", format!("{}: the node {meaning_of_mode}", self.mode)),
            ("grants", format!("{count}, as of {age} ago")),
        ]);
        if !self.grants.is_empty() {
            text = format!("{text}\n{}", grant_table(&self.grants));
        }
        if count as usize > self.grants.len() {
            text.push_str("... kelda auth grants lists the rest");
        }
        text
    }
}
