//! Counts spans that stand for several, or for a fraction more than one.
//!
//! Weights are fixed-point numbers, so totals are the same in any order and however a round is divided. Each integer of [`Totals`]
//! is rounded up, and the surplus is stored beside it. So no counter falls when a release that knows only the integers takes over.

use std::ops::Sub;

use crate::totals::{BUCKETS_MAX, Buckets, Totals, TraceId};

const FRACTION_BITS: u32 = u32::BITS;

/// A number of spans.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Weight(pub(crate) u128);

impl Weight {
    pub const ZERO: Self = Self(0);
    pub const ONE: Self = Self(1 << FRACTION_BITS);

    pub fn to_f64(self) -> f64 {
        self.0 as f64 / Self::ONE.0 as f64
    }

    #[inline]
    fn is_integer(self) -> bool {
        self.0 as u32 == 0
    }
}

impl Sub for Weight {
    type Output = Self;

    /// Saturates at zero.
    #[inline]
    fn sub(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }
}

/// A field of [`Totals`].
#[derive(Clone, Copy)]
pub enum Counter {
    Count,
    Failed,
    LateErrors,
    Excess,
    Unsampled,
    /// A histogram, and an index of its counts.
    Bucket(usize, usize),
}

impl Counter {
    const PLAIN: [Self; 5] = [Self::Count, Self::Failed, Self::LateErrors, Self::Excess, Self::Unsampled];

    /// Its position in the stored surplus.
    #[inline]
    fn position(self) -> usize {
        match self {
            Self::Count => 0,
            Self::Failed => 1,
            Self::LateErrors => 2,
            Self::Excess => 3,
            Self::Unsampled => 4,
            Self::Bucket(histogram, index) => 5 + histogram * BUCKETS_MAX + index,
        }
    }

    fn buckets(histogram: usize) -> impl Iterator<Item = Self> {
        (0..BUCKETS_MAX).map(move |index| Self::Bucket(histogram, index))
    }
}

impl Totals {
    #[inline]
    pub fn get(&self, counter: Counter) -> Weight {
        let integer = match counter {
            Counter::Count => self.count,
            Counter::Failed => self.failed,
            Counter::LateErrors => self.late_errors,
            Counter::Excess => self.excess,
            Counter::Unsampled => self.unsampled,
            Counter::Bucket(histogram, index) => {
                self.histograms.get(histogram).map_or(0, |own| own.counts[index])
            }
        };
        let surplus = self.surplus.get(counter.position()).copied().unwrap_or(0);
        Weight(u128::from(integer) << FRACTION_BITS) - Weight(surplus.into())
    }

    #[inline]
    fn set(&mut self, counter: Counter, value: Weight) {
        let integer = match counter {
            Counter::Count => &mut self.count,
            Counter::Failed => &mut self.failed,
            Counter::LateErrors => &mut self.late_errors,
            Counter::Excess => &mut self.excess,
            Counter::Unsampled => &mut self.unsampled,
            Counter::Bucket(histogram, index) => &mut self.histogram(histogram).counts[index],
        };
        *integer = value.0.div_ceil(Weight::ONE.0) as u64;
        let position = counter.position();
        if !value.is_integer() || position < self.surplus.len() {
            self.surplus.resize(self.surplus.len().max(position + 1), 0);
            self.surplus[position] = (value.0 as u32).wrapping_neg();
        }
    }

    #[inline]
    pub fn increase(&mut self, counter: Counter, weight: Weight) {
        self.set(counter, Weight(self.get(counter).0 + weight.0));
    }

    /// Subtracts as much of `weight` as the counter has, and returns that.
    #[inline]
    pub fn take(&mut self, counter: Counter, weight: Weight) -> Weight {
        let own = self.get(counter);
        self.set(counter, own - weight);
        own.min(weight)
    }

    /// Like [`Histogram::observe`](crate::Histogram::observe), with a weight. It also adds to the native histogram.
    #[inline]
    pub fn observe(
        &mut self,
        histogram: usize,
        buckets: Buckets,
        ns: Option<u64>,
        trace: Option<&TraceId>,
        weight: Weight,
    ) {
        let own = self.histogram(histogram);
        let Some(ns) = ns else { return };
        own.sum_ns += u128::from(ns).saturating_mul(weight.0) >> FRACTION_BITS;
        own.offer_exemplar(ns, trace);
        buckets.indexes_of(ns).for_each(|index| self.increase(Counter::Bucket(histogram, index), weight));
        self.native(histogram).observe(ns, weight);
    }

    /// Removes up to `weight` spans of [`SPANS`](crate::SPANS), with their share of each bucket, and returns their totals.
    #[must_use]
    pub fn split_off(&mut self, weight: Weight) -> Self {
        // Whole spans stay whole.
        let unit = if weight.is_integer() && self.surplus.is_empty() { Weight::ONE.0 } else { 1 };
        let (mut part, all) = (Self::default(), self.get(Counter::Count).0 / unit);
        part.increase(Counter::Count, self.take(Counter::Count, weight));
        let taken = part.get(Counter::Count).0 / unit;
        if taken > 0 && !self.histograms.is_empty() {
            let mut remainder = all / 2;
            for bucket in Counter::buckets(0) {
                let scaled = (self.get(bucket).0 / unit).saturating_mul(taken).saturating_add(remainder);
                part.increase(bucket, self.take(bucket, Weight(scaled / all * unit)));
                remainder = scaled % all;
            }
            let own = &mut self.histograms[0].sum_ns;
            part.histograms[0].sum_ns = own.saturating_mul(taken) / all;
            *own -= part.histograms[0].sum_ns;
            part.native = self.native.iter_mut().map(|native| native.split_off(taken, all)).collect();
        }
        part
    }

    /// Adds the counts and histograms of `other`.
    pub fn absorb(&mut self, other: &Self) {
        for counter in
            Counter::PLAIN.into_iter().chain((0..other.histograms.len()).flat_map(Counter::buckets))
        {
            self.increase(counter, other.get(counter));
        }
        for (own, added) in self.histograms.iter_mut().zip(&other.histograms) {
            own.sum_ns += added.sum_ns;
            own.exemplar = own.exemplar.max(added.exemplar);
        }
        for (index, added) in other.native.iter().enumerate() {
            self.native(index).absorb(added);
        }
    }
}
