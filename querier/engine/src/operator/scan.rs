//! Keeps this crate quick to compile.
//!
//! `async_trait` gives a method lifetime bounds, under which the compiler caches no proof that DataFusion's types are `Send`. That costs
//! up to seven seconds a method. Futures that hold such types are therefore boxed in functions without bounds.

/// Implements `TableProvider::scan` with the table's own `async fn plan_scan`.
macro_rules! forward_scan {
    ($table:ty) => {
        fn scan<'a: 'f, 'b: 'f, 'c: 'f, 'd: 'f, 'f>(
            &'a self,
            session: &'b dyn datafusion::catalog::Session,
            projection: Option<&'c Vec<usize>>,
            filters: &'d [Expr],
            limit: Option<usize>,
        ) -> futures::future::BoxFuture<'f, Result<Arc<dyn ExecutionPlan>>> {
            fn boxed<'f>(
                table: &'f $table,
                session: &'f dyn datafusion::catalog::Session,
                projection: Option<&'f Vec<usize>>,
                filters: &'f [Expr],
                limit: Option<usize>,
            ) -> futures::future::BoxFuture<'f, Result<Arc<dyn ExecutionPlan>>> {
                Box::pin(table.plan_scan(session, projection, filters, limit))
            }
            boxed(self, session, projection, filters, limit)
        }
    };
}

pub(crate) use forward_scan;
