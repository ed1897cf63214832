//! The pause between retries.

use std::time::Duration;

const FIRST: Duration = Duration::from_millis(250);
const LONGEST: Duration = Duration::from_secs(8);

#[derive(Default)]
pub(crate) struct Backoff(Duration);

impl Backoff {
    /// Whether nothing has failed before. Callers log only the first failure.
    pub fn is_first(&self) -> bool {
        self.0.is_zero()
    }

    pub async fn wait(&mut self) {
        self.0 = (self.0 * 2).clamp(FIRST, LONGEST);
        tokio::time::sleep(self.0).await;
    }
}
