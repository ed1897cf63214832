//! Carries a task's limit error to the coordinator. Our error types do not cross the network, and any other error
//! of a worker makes the query run again on one querier, where the limit would be exceeded once more.

use datafusion::error::DataFusionError;

use super::QueryError;

/// The codes of limit errors. They are sent as the error's context, a field that never holds a user's text.
const LIMIT: &str = "task_limit";
/// Smaller batches may help.
const WIDE_ROWS: &str = "task_wide_rows";

/// Gives a limit error its code, and leaves others as they are.
pub fn exported(error: DataFusionError, has_wide_rows: bool) -> DataFusionError {
    let Some(QueryError::Limit(text)) = QueryError::within(&error) else { return error };
    DataFusionError::Execution(text).context(if has_wide_rows { WIDE_ROWS } else { LIMIT })
}

/// The error that was [`exported`], and whether its task had wide rows.
pub fn imported(error: &DataFusionError) -> Option<(QueryError, bool)> {
    let DataFusionError::Execution(text) = error.find_root() else { return None };
    let mut chain = std::iter::successors(Some(error as &dyn std::error::Error), |&error| error.source());
    let has_wide_rows = chain.find_map(|error| match error.downcast_ref()? {
        DataFusionError::Context(code, _) if code == LIMIT || code == WIDE_ROWS => Some(code == WIDE_ROWS),
        _ => None,
    })?;
    Some((QueryError::Limit(text.clone()), has_wide_rows))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_keeps_its_code_through_further_stages() {
        let of_task = exported(QueryError::Limit("full".into()).into(), true).context("in a join");
        let error = exported(of_task, false);
        assert!(matches!(imported(&error), Some((QueryError::Limit(text), true)) if text == "full"));
    }
}
