//! What the tests of the rules API and of the Alertmanager's share.

use tokio::sync::{Mutex, MutexGuard};

/// All tests share the permits for listings, and a paused clock runs ahead while its test waits for one. It stands still
/// while a blocking task waits.
pub async fn listing_turn(method: &str) -> Option<MutexGuard<'static, ()>> {
    static TURN: Mutex<()> = Mutex::const_new(());
    match method {
        "GET" => tokio::task::spawn_blocking(|| TURN.blocking_lock()).await.ok(),
        _ => None,
    }
}
