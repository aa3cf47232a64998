//! A box that reads as an empty value until its first mutable use allocates it.

use std::ops::{Deref, DerefMut};

/// A type with a shared instance of its default value.
pub(crate) trait Empty: Default + 'static {
    const EMPTY: &'static Self;
}

#[derive(Debug, Default)]
pub(crate) struct LazyBox<T>(Option<Box<T>>);

impl<T> LazyBox<T> {
    pub(crate) const fn new() -> LazyBox<T> {
        LazyBox(None)
    }

    /// Borrows the value without allocating it.
    pub(crate) fn allocated(&mut self) -> Option<&mut T> {
        self.0.as_deref_mut()
    }
}

impl<T: Empty> Deref for LazyBox<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or(T::EMPTY)
    }
}

impl<T: Empty> DerefMut for LazyBox<T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_with(allocate)
    }
}

#[cold]
fn allocate<T: Default>() -> Box<T> {
    Box::default()
}
