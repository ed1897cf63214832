//! Page sets: the candidate pages that an index lookup returns.
//!
//! A row group has at most [`GROUP_ROWS`] rows and a page at most [`PAGE_ROWS`]. Pages are numbered across the table as
//! if every row group were full.

/// Rows in a full row group.
pub(crate) const GROUP_ROWS: usize = 32 << 10;
/// Rows per page.
pub(crate) const PAGE_ROWS: usize = 8 << 10;
/// Page numbers per row group.
pub(crate) const GROUP_PAGES: u32 = (GROUP_ROWS / PAGE_ROWS) as u32;

/// A column of long strings has smaller pages, so that reading a row decompresses few others: each page is halved up to this many times.
pub(crate) const HALVINGS_MAX: u8 = 8;

/// A bitset of a table's pages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PageSet {
    /// Four bits for each row group.
    groups: Vec<u8>,
}

impl PageSet {
    /// Creates an empty set for `groups` row groups.
    pub fn none(groups: usize) -> Self {
        Self { groups: vec![0; groups] }
    }

    /// Creates a set of all pages.
    pub fn all(groups: usize) -> Self {
        Self { groups: vec![(1 << GROUP_PAGES) - 1; groups] }
    }

    /// Adds a page.
    pub fn insert(&mut self, page: u32) {
        if let Some(group) = self.groups.get_mut((page / GROUP_PAGES) as usize) {
            *group |= 1 << (page % GROUP_PAGES);
        }
    }

    /// Whether the set contains a page.
    pub fn contains(&self, page: u32) -> bool {
        self.of_group((page / GROUP_PAGES) as usize) & 1 << (page % GROUP_PAGES) != 0
    }

    /// Adds the pages of a row group.
    pub fn insert_group(&mut self, group: u32) {
        if let Some(group) = self.groups.get_mut(group as usize) {
            *group = (1 << GROUP_PAGES) - 1;
        }
    }

    /// Intersects this set with `other`.
    pub fn intersect(&mut self, other: &Self) {
        self.groups.iter_mut().zip(&other.groups).for_each(|(a, b)| *a &= b);
    }

    /// Adds all pages of `other`.
    pub fn unite(&mut self, other: &Self) {
        self.groups.iter_mut().zip(&other.groups).for_each(|(a, b)| *a |= b);
    }

    /// Removes the pages of a row group.
    pub fn remove_group(&mut self, group: usize) {
        if let Some(group) = self.groups.get_mut(group) {
            *group = 0;
        }
    }

    /// Returns the pages of a row group as a bitmask, first page in the lowest bit.
    pub fn of_group(&self, group: usize) -> u8 {
        self.groups.get(group).copied().unwrap_or(0)
    }

    /// Returns the number of pages.
    pub fn len(&self) -> usize {
        self.groups.iter().map(|g| g.count_ones() as usize).sum()
    }
}
