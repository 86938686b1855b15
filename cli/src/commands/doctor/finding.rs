//! The results of checks. A problem cannot be reported without its fix.

use serde::Serialize;

use crate::printable::printable;

/// All findings.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    /// The worst of them.
    status: Status,
    findings: Vec<Finding>,
}

#[derive(Debug, Serialize)]
pub(super) struct Finding {
    check: &'static str,
    pub(super) status: Status,
    detail: String,
    fix: Option<String>,
}

/// From harmless to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Status {
    /// The check does not apply, or cannot be made here.
    Skipped,
    Ok,
    /// The node would run, but slowly or at a risk.
    Warning,
    /// The node would not start or take no records, or could lose them.
    Failed,
}

/// The name of a check. Scripts rely on it.
#[derive(Clone, Copy)]
pub(super) struct Check(pub(super) &'static str);

impl Report {
    pub(super) fn new(findings: Vec<Finding>) -> Self {
        let statuses = findings.iter().map(|it| it.status);
        Self {
            status: statuses.fold(Status::Ok, Status::max),
            findings,
        }
    }

    /// Number of findings with this status or a worse one.
    pub(super) fn count_from(&self, least: Status) -> usize {
        self.findings.iter().filter(|it| it.status >= least).count()
    }

    pub(super) fn text(&self) -> String {
        let line = |status: &str, check: &str, text: &str| {
            format!("{status:9}{check:12}{}\n", printable(text))
        };
        let mut text = String::new();
        for finding in &self.findings {
            let status = match finding.status {
                Status::Skipped => "skipped",
                Status::Ok => "ok",
                Status::Warning => "WARNING",
                Status::Failed => "FAILED",
            };
            text.push_str(&line(status, finding.check, &finding.detail));
            if let Some(fix) = &finding.fix {
                text.push_str(&line("", "", &format!("fix: {fix}")));
            }
        }
        text
    }
}

impl Check {
    pub(super) fn skipped(self, detail: impl Into<String>) -> Finding {
        self.finding(Status::Skipped, detail.into(), None)
    }

    pub(super) fn ok(self, detail: impl Into<String>) -> Finding {
        self.finding(Status::Ok, detail.into(), None)
    }

    pub(super) fn warning(self, detail: impl Into<String>, fix: &str) -> Finding {
        self.finding(Status::Warning, detail.into(), Some(fix))
    }

    pub(super) fn failed(self, detail: impl Into<String>, fix: &str) -> Finding {
        self.finding(Status::Failed, detail.into(), Some(fix))
    }

    fn finding(self, status: Status, detail: String, fix: Option<&str>) -> Finding {
        Finding {
            check: self.0,
            status,
            detail,
            fix: fix.map(str::to_owned),
        }
    }
}
