//! The form of a tool's result. A call chooses it, or else the setting.

use sextant_config::{Key, Kind};

pub(crate) const SETTING: &str = "mcp.detail";

/// The configuration keys of the MCP server.
pub const KEYS: &[Key] = &[Key::new(
    SETTING,
    Kind::Text,
    "compact",
    "Form of the results of MCP calls that have no `detail`: `compact`, `full` or `exact`.",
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
}

impl Detail {
    pub(crate) const ALL: [Self; 3] = [Self::Compact, Self::Full, Self::Exact];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Compact => "compact",
            Self::Full => "full",
            Self::Exact => "exact",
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
