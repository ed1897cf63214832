//! Stacks with their values, merged by common callers.

use std::sync::Arc;

use hashbrown::HashMap;

/// The index of a node. A caller's is less than those of its callees.
pub type NodeId = u32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Node {
    /// The root is its own parent.
    pub parent: NodeId,
    pub(crate) function: u32,
    pub(crate) source: u32,
    /// The value of the stacks that end here.
    pub self_value: i64,
}

/// Where a node is in its program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Place<'a> {
    pub function: &'a str,
    /// Empty if unknown.
    pub file: &'a str,
    /// 0 if unknown.
    pub line: u32,
}

/// Nodes are in no particular order: it depends on how the query was run.
#[derive(Clone, Debug)]
pub struct CallTree {
    nodes: Vec<Node>,
    children: HashMap<(NodeId, u32, u32), NodeId>,
    texts: Vec<Arc<str>>,
    text_ids: HashMap<Arc<str>, u32>,
    text_bytes: usize,
}

impl Default for CallTree {
    fn default() -> Self {
        let (children, texts, text_ids) = Default::default();
        let root = Node { parent: Self::ROOT, function: Self::EMPTY, source: Self::EMPTY, self_value: 0 };
        let mut tree = Self { nodes: vec![root], children, texts, text_ids, text_bytes: 0 };
        tree.intern("");
        tree
    }
}

impl CallTree {
    /// The node without a function. It has the value of empty stacks.
    pub const ROOT: NodeId = 0;
    /// The id of the empty text.
    pub(crate) const EMPTY: u32 = 0;

    /// Adds a stack of functions, the outermost first, each with its `file:line` or an empty text.
    pub fn add<'a>(&mut self, stack: impl IntoIterator<Item = (&'a str, &'a str)>, value: i64) {
        let mut node = Self::ROOT;
        for (function, source) in stack {
            let (function, source) = (self.intern(function), self.intern(source));
            node = self.child(node, function, source);
        }
        self.add_value(node, value);
    }

    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    pub fn place(&self, node: &Node) -> Place<'_> {
        let (file, line) = self.texts[node.source as usize].rsplit_once(':').unwrap_or_default();
        Place { function: &self.texts[node.function as usize], file, line: line.parse().unwrap_or(0) }
    }

    /// For each node, its own value and those of all its callees.
    pub fn totals(&self) -> Vec<i64> {
        let mut totals: Vec<_> = self.nodes.iter().map(|node| node.self_value).collect();
        for (id, node) in self.nodes.iter().enumerate().skip(1).rev() {
            totals[node.parent as usize] = totals[node.parent as usize].saturating_add(totals[id]);
        }
        totals
    }

    /// About how many bytes the tree takes.
    pub fn memory(&self) -> usize {
        self.nodes.capacity() * size_of::<Node>()
            + self.children.allocation_size()
            + self.text_ids.allocation_size()
            + self.texts.len() * 32
            + self.text_bytes
    }

    pub(crate) fn texts(&self) -> impl Iterator<Item = &str> {
        self.texts.iter().map(|text| &**text)
    }

    pub(crate) fn intern(&mut self, text: &str) -> u32 {
        if let Some(&id) = self.text_ids.get(text) {
            return id;
        }
        let (id, text) = (self.texts.len() as u32, Arc::<str>::from(text));
        self.text_bytes += text.len();
        self.texts.push(text.clone());
        self.text_ids.insert(text, id);
        id
    }

    #[inline]
    pub(crate) fn child(&mut self, parent: NodeId, function: u32, source: u32) -> NodeId {
        *self.children.entry((parent, function, source)).or_insert_with(|| {
            self.nodes.push(Node { parent, function, source, self_value: 0 });
            self.nodes.len() as NodeId - 1
        })
    }

    pub(crate) fn add_value(&mut self, node: NodeId, value: i64) {
        let sum = &mut self.nodes[node as usize].self_value;
        *sum = sum.saturating_add(value);
    }
}
