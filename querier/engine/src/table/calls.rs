//! The state of a DataFusion function whose first argument describes what it does.

use std::{
    collections::HashMap,
    fmt,
    hash::{Hash, Hasher},
    sync::Arc,
};

use datafusion::logical_expr::{Signature, Volatility};
use parking_lot::Mutex;

/// The descriptions that a function has seen, with their meaning.
pub(crate) struct Calls<K, V> {
    pub known: Arc<Mutex<HashMap<K, Arc<V>>>>,
    pub signature: Signature,
}

impl<K, V> Default for Calls<K, V> {
    fn default() -> Self {
        Self { known: Arc::default(), signature: Signature::variadic_any(Volatility::Immutable) }
    }
}

impl<K, V> Clone for Calls<K, V> {
    fn clone(&self) -> Self {
        Self { known: self.known.clone(), signature: self.signature.clone() }
    }
}

/// Instances differ only in what they have cached.
impl<K, V> PartialEq for Calls<K, V> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<K, V> Eq for Calls<K, V> {}

impl<K, V> Hash for Calls<K, V> {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl<K, V> fmt::Debug for Calls<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Calls")
    }
}
