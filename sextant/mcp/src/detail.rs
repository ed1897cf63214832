//! The form of a tool's result. A call chooses it, or else the setting, or else the compatibility level.

use sextant_compatibility::{Behaviour, Compatibility};
use sextant_config::{Key, Kind};

pub(crate) const SETTING: &str = "mcp.detail";

/// The configuration keys of the MCP server.
pub const KEYS: &[Key] = &[Key::new(
    SETTING,
    Kind::Text,
    "",
    "Form of the results of MCP calls that have no `detail`: `compact`, `full`, `exact` or `classic`. Empty: `compact`, or `classic` at the compatibility level 0.3.",
)
.checked_by(|text| Detail::parse(text).map(drop))];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Detail {
    /// Long results are rounded and grouped.
    Compact,
    /// Nothing is rounded or grouped, but very long values are shortened.
    Full,
    /// Size decides only how many results are shown, never their shape or order.
    Exact,
    /// As release 0.3.0 answered.
    Classic,
}

impl Detail {
    pub(crate) const ALL: [Self; 4] = [Self::Compact, Self::Full, Self::Exact, Self::Classic];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Compact => "compact",
            Self::Full => "full",
            Self::Exact => "exact",
            Self::Classic => "classic",
        }
    }

    /// The empty string makes no choice.
    pub(crate) fn parse(text: &str) -> Result<Option<Self>, String> {
        let found = Self::ALL.into_iter().find(|detail| detail.name() == text);
        if found.is_none() && !text.is_empty() {
            return Err(format!("must be one of {}", Self::ALL.map(Self::name).join(", ")));
        }
        Ok(found)
    }

    /// Whether clusters and namespaces take turns in a list that is cut.
    pub(crate) fn reorders_cut_lists(self) -> bool {
        matches!(self, Self::Compact | Self::Full)
    }
}

/// Chooses for the calls that have no `detail`.
#[derive(Clone, Default)]
pub(crate) struct DefaultDetail {
    pub setting: Option<Detail>,
    pub compatibility: Compatibility,
}

impl DefaultDetail {
    pub(crate) fn get(&self) -> Detail {
        match self.setting {
            Some(detail) => detail,
            None if self.compatibility.has(Behaviour::ConciseMcpResults) => Detail::Compact,
            None => Detail::Classic,
        }
    }
}
