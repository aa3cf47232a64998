//! Limits the number of concurrent readers.

use std::sync::Arc;

use parking_lot::Mutex;

/// The current readers, each with the tenant that its token is bound to.
#[derive(Debug)]
pub(crate) struct ReaderLimit {
    max: usize,
    readers: Mutex<Vec<Option<String>>>,
}

/// Counts as a reader until dropped.
#[derive(Debug)]
pub(crate) struct ReaderPermit {
    limit: Arc<ReaderLimit>,
    tenant: Option<String>,
}

impl ReaderLimit {
    pub(super) fn new(max: usize) -> Arc<ReaderLimit> {
        Arc::new(ReaderLimit { max, readers: Mutex::default() })
    }

    /// Admits a reader. One tenant's tokens get half of the permits at most.
    pub(crate) fn admit(self: &Arc<Self>, tenant: Option<&str>) -> Option<ReaderPermit> {
        let mut readers = self.readers.lock();
        let tenant = tenant.map(str::to_owned);
        let own = readers.iter().filter(|other| other.is_some() && **other == tenant).count();
        if readers.len() >= self.max || own >= self.max.div_ceil(2) {
            return None;
        }
        readers.push(tenant.clone());
        Some(ReaderPermit { limit: Arc::clone(self), tenant })
    }

    pub(crate) fn count(&self) -> usize {
        self.readers.lock().len()
    }
}

impl Drop for ReaderPermit {
    fn drop(&mut self) {
        let mut readers = self.limit.readers.lock();
        if let Some(at) = readers.iter().position(|tenant| *tenant == self.tenant) {
            readers.swap_remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_tenant_cannot_take_every_permit() {
        let limit = ReaderLimit::new(4);
        let permits = [Some("a"), Some("a"), Some("a"), Some("b"), None, None];
        let permits = permits.map(|tenant| limit.admit(tenant));
        assert_eq!(permits.each_ref().map(Option::is_some), [true, true, false, true, true, false]);
        drop(permits);
        assert_eq!(limit.count(), 0);
    }
}
