//! The roles that a process can run.

/// A role, or all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// All roles in one process, with an unreplicated local WAL.
    All,
    /// Accepts writes, applies limits, routes to shards.
    Distributor,
    /// Holds recent data, replicates it, flushes blocks.
    Ingester,
    /// Merges blocks, applies retention, generates span metrics.
    Compactor,
    /// Serves queries.
    Querier,
    /// Evaluates rules and sends notifications.
    Ruler,
}

impl Role {
    /// Parses a role name from the command line.
    pub fn parse(name: &str) -> Option<Self> {
        [Self::All, Self::Distributor, Self::Ingester, Self::Compactor, Self::Querier, Self::Ruler]
            .into_iter()
            .find(|r| r.name() == name)
    }

    /// Its name.
    pub fn name(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::Distributor => "distributor",
            Self::Ingester => "ingester",
            Self::Compactor => "compactor",
            Self::Querier => "querier",
            Self::Ruler => "ruler",
        }
    }

    /// Whether the process accepts writes.
    pub fn distributes(self) -> bool {
        matches!(self, Self::All | Self::Distributor)
    }

    /// Whether its HTTP listener also has the routes of distributors and rulers.
    pub fn serves_all(self, config: &sextant_config::Config) -> bool {
        self == Self::All || self == Self::Querier && !config.flag("querier.read_only")
    }

    /// Whether it has a WAL in its data directory.
    pub fn keeps_wal(self) -> bool {
        matches!(self, Self::All | Self::Ingester)
    }

    /// Whether it serves queries.
    pub fn queries(self) -> bool {
        matches!(self, Self::All | Self::Querier)
    }

    /// Whether it evaluates rules and sends notifications.
    pub fn rules(self) -> bool {
        matches!(self, Self::All | Self::Ruler)
    }

    /// Whether it serves RPCs from other processes.
    pub fn serves_roles(self) -> bool {
        matches!(self, Self::Ingester | Self::Querier)
    }

    /// Whether it runs background compaction and generates span metrics.
    pub fn compacts(self) -> bool {
        matches!(self, Self::All | Self::Compactor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_parse_to_their_roles() {
        for name in ["all", "distributor", "ingester", "compactor", "querier", "ruler"] {
            assert_eq!(Role::parse(name).map(Role::name), Some(name));
        }
        assert_eq!(Role::parse("agent"), None);
    }
}
