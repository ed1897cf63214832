//! What became of an object that configures Sextant, such as a ServiceMonitor or a PrometheusRule.

use serde::Serialize;

/// Ordered from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Usage {
    #[default]
    Used,
    PartlyUsed,
    /// An earlier version may still be in use.
    Rejected,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Verdict {
    pub status: Usage,
    /// What is not used, and what helps. For a used object they are remarks. Its whole team reads them, so they quote no secret.
    pub reasons: Vec<String>,
}

/// A row of the status page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ObjectStatus {
    pub cluster: String,
    pub kind: String,
    pub namespace: String,
    pub name: String,
    #[serde(flatten)]
    pub verdict: Verdict,
}

impl Usage {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Used => "used",
            Self::PartlyUsed => "partly_used",
            Self::Rejected => "rejected",
        }
    }
}

impl Verdict {
    /// An object without problems is used. With some, it is partly used or rejected.
    pub fn new(is_any_part_used: bool, problems: Vec<String>) -> Self {
        let status = match (problems.is_empty(), is_any_part_used) {
            (true, _) => Usage::Used,
            (false, true) => Usage::PartlyUsed,
            (false, false) => Usage::Rejected,
        };
        Self { status, reasons: problems }
    }

    pub fn rejected(reason: impl Into<String>) -> Self {
        Self::new(false, vec![reason.into()])
    }

    /// Adds reasons that do not change the status.
    pub fn with_remarks(mut self, remarks: impl IntoIterator<Item = String>) -> Self {
        self.reasons.extend(remarks);
        self
    }

    pub fn of(self, cluster: &str, kind: &str, namespace: &str, name: &str) -> ObjectStatus {
        let [cluster, kind, namespace, name] = [cluster, kind, namespace, name].map(str::to_owned);
        ObjectStatus { cluster, kind, namespace, name, verdict: self }
    }
}
