//! The two meanings that released statements can have (ADR 40). Only planning reads the dialect, so a worker needs none.

use std::str::FromStr;

use datafusion::prelude::SessionConfig;

use crate::{PostgresConventions, error::PgError};

/// Decides the expressions that PostgreSQL and DataFusion define differently. A session has it as an extension.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// That of release 0.4.0 and later.
    #[default]
    Postgres,
    /// That of release 0.3.0 and earlier.
    DataFusion,
}

impl Dialect {
    /// The name in settings and requests.
    pub fn name(self) -> &'static str {
        match self {
            Self::Postgres => "postgres",
            Self::DataFusion => "datafusion",
        }
    }

    pub(crate) fn of(config: &SessionConfig) -> Self {
        config.get_extension::<Self>().map_or_else(Self::default, |dialect| *dialect)
    }

    /// The dialect of casts, times and operators. On PostgreSQL's protocol, they have always had PostgreSQL's meaning.
    pub(crate) fn of_values(config: &SessionConfig) -> Self {
        if config.get_extension::<PostgresConventions>().is_some() {
            Self::Postgres
        } else {
            Self::of(config)
        }
    }
}

impl FromStr for Dialect {
    type Err = PgError;

    fn from_str(name: &str) -> Result<Self, PgError> {
        let found =
            [Self::Postgres, Self::DataFusion].into_iter().find(|own| own.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| {
            PgError::new(
                "22023",
                format!("unknown SQL dialect \"{name:.64}\": expected postgres or datafusion"),
            )
        })
    }
}
