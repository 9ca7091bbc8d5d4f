//! Lets an attempt run the queries that collect statistics.
use arrow::array::RecordBatch;
use datafusion::{execution::SessionState, logical_expr::LogicalPlan};
use futures::future::BoxFuture;

use crate::{attempt::Attempt, refusal::PlanResult, session, statistics::QueryRunner};

impl QueryRunner for Attempt {
    fn session_state(&self) -> &SessionState {
        self.session()
    }

    fn detached(&self) -> PlanResult<Box<dyn QueryRunner>> {
        let (session, running) = session::detached(self.session(), self.workload())?;
        Ok(Box::new(Self::new(session, running)))
    }

    fn fetch_all(&self, plan: LogicalPlan) -> BoxFuture<'_, PlanResult<Vec<RecordBatch>>> {
        self.collect(plan)
    }
}
