//! tokio's watch channel wakes its receivers in a random order. Here it only keeps the value, and
//! the receivers wait in the queue of one `Notify`.

use std::sync::Arc;

use futures_util::FutureExt as _;
use openraft_rt::watch::{RecvError, SendError, Watch, WatchReceiver, WatchSender};
use openraft_rt::{OptionalSend, OptionalSync};
use tokio::sync::{Notify, watch};

/// A watch channel that wakes the longest waiter first.
pub struct OrderedWatch;

/// The sending half of an [`OrderedWatch`].
pub struct OrderedSender<T>(watch::Sender<T>, Arc<Notify>);

/// The receiving half of an [`OrderedWatch`].
pub struct OrderedReceiver<T>(watch::Receiver<T>, Arc<Notify>);

impl Watch for OrderedWatch {
    type Sender<T: OptionalSend + OptionalSync> = OrderedSender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = OrderedReceiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = watch::Ref<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(first: T) -> (OrderedSender<T>, OrderedReceiver<T>) {
        let sender = OrderedSender(watch::Sender::new(first), Arc::default());
        let receiver = sender.subscribe();
        (sender, receiver)
    }
}

impl<T: OptionalSend + OptionalSync> WatchSender<OrderedWatch, T> for OrderedSender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        self.0.send(value).map_err(|error| SendError(error.0))?;
        self.1.notify_waiters();
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let is_modified = self.0.send_if_modified(modify);
        if is_modified {
            self.1.notify_waiters();
        }
        is_modified
    }

    fn borrow_watched(&self) -> watch::Ref<'_, T> {
        self.0.borrow()
    }

    fn subscribe(&self) -> OrderedReceiver<T> {
        OrderedReceiver(self.0.subscribe(), Arc::clone(&self.1))
    }
}

impl<T: OptionalSend + OptionalSync> WatchReceiver<OrderedWatch, T> for OrderedReceiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        // The only thread cannot send between the test and the wait.
        loop {
            if let Some(changed) = self.0.changed().now_or_never() {
                return changed.or(Err(RecvError(())));
            }
            self.1.notified().await;
        }
    }

    fn borrow_watched(&self) -> watch::Ref<'_, T> {
        self.0.borrow()
    }

    fn borrow_and_update(&mut self) -> watch::Ref<'_, T> {
        self.0.borrow_and_update()
    }
}

impl<T> Clone for OrderedSender<T> {
    fn clone(&self) -> Self {
        OrderedSender(self.0.clone(), Arc::clone(&self.1))
    }
}

impl<T> Clone for OrderedReceiver<T> {
    fn clone(&self) -> Self {
        OrderedReceiver(self.0.clone(), Arc::clone(&self.1))
    }
}

impl<T> Drop for OrderedSender<T> {
    fn drop(&mut self) {
        if self.0.sender_count() == 1 {
            self.1.notify_waiters();
        }
    }
}
