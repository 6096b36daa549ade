//! Evaluates a path against a document.

use super::{Dialect, Path, Segment, Selector, Slice};
use crate::json::delta::Step;
use crate::json::{Json, Location};

/// Maximum steps of an evaluation on a scheduler that allows long work.
const MAX_STEPS: usize = 1 << 26;

/// Maximum nodes, including intermediate ones, that all paths of a command may find in any
/// document.
const MAX_NODES: usize = 1 << 24;

/// Nodes that are allowed regardless of the document's size. Repeated descent finds the same values
/// by many routes: in a hundred nested arrays, `$..*..*..*..*` finds four million.
const FREE_NODES: usize = 1 << 20;

/// Additional nodes allowed per value in the document.
const NODES_PER_VALUE: usize = 4;

/// Counting this many values costs one step.
const COUNTED_PER_STEP: usize = 16;

/// Why an evaluation ended early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The evaluation has to run on a scheduler that allows long work.
    Long,
    /// The evaluation is too expensive for any scheduler.
    TooLong,
}

/// The steps left for a command's evaluations, and their dialect. A step is one visited value.
pub struct Budget {
    /// The rules that apply.
    pub dialect: Dialect,
    left: usize,
    /// Nodes of the matches that have been found.
    nodes: usize,
    when_spent: Stop,
}

impl Budget {
    /// A budget that fails with [`Stop::Long`] after `steps` steps.
    pub fn short(steps: usize) -> Budget {
        Budget { dialect: Dialect::Standard, left: steps, nodes: 0, when_spent: Stop::Long }
    }

    /// The maximum budget.
    pub fn long() -> Budget {
        Budget { dialect: Dialect::Standard, left: MAX_STEPS, nodes: 0, when_spent: Stop::TooLong }
    }

    /// Checks that there is time to traverse a value. A long budget allows any value.
    ///
    /// # Errors
    /// The value contains more values than there are steps left.
    pub fn allows(&self, value: &Json) -> Result<(), Stop> {
        match self.when_spent {
            Stop::Long => value.count_up_to(self.left).map(drop).ok_or(Stop::Long),
            Stop::TooLong => Ok(()),
        }
    }

    /// Consumes steps.
    ///
    /// # Errors
    /// Too few steps are left.
    #[inline]
    pub fn spend(&mut self, steps: usize) -> Result<(), Stop> {
        self.left = self.left.checked_sub(steps).ok_or(self.when_spent)?;
        Ok(())
    }
}

/// A value that was found, or is on the way to one.
struct Node<'j> {
    value: &'j Json,
    /// Index of the parent node. The root refers to itself.
    parent: usize,
    step: Step<'j>,
}

/// The values that a path found, in its order.
pub struct Matches<'j> {
    nodes: Vec<Node<'j>>,
    found: Vec<usize>,
}

impl<'j> Matches<'j> {
    /// How many there are.
    pub fn len(&self) -> usize {
        self.found.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// All of them.
    pub fn values(&self) -> impl ExactSizeIterator<Item = &'j Json> {
        self.found.iter().map(|&at| self.nodes[at].value)
    }

    /// Where they are.
    pub fn locations(&self) -> impl ExactSizeIterator<Item = Location<'j>> {
        self.found.iter().map(|&at| self.location(at))
    }

    fn location(&self, mut at: usize) -> Location<'j> {
        let mut location = Location::new();
        while at != 0 {
            let node = &self.nodes[at];
            location.push(node.step);
            at = node.parent;
        }
        location.reverse();
        location
    }
}

impl Path {
    /// Finds the path's matches in a document.
    ///
    /// # Errors
    /// The budget is exhausted.
    pub fn find<'j>(&self, root: &'j Json, budget: &mut Budget) -> Result<Matches<'j>, Stop> {
        let matches = search(&self.segments, (root, root), budget.nodes, budget)?;
        budget.nodes += matches.nodes.len();
        Ok(matches)
    }

    /// Finds the matches of the path without its last segment.
    ///
    /// # Errors
    /// As for [`Path::find`].
    pub fn find_parents<'j>(
        &self,
        root: &'j Json,
        budget: &mut Budget,
    ) -> Result<Matches<'j>, Stop> {
        let parents = self.segments.split_last().map_or(&[][..], |(_, parents)| parents);
        find(parents, root, root, budget)
    }
}

/// Evaluates `segments` from `start` in the document `root`, for callers that do not retain the
/// result: its nodes are not charged to the command.
pub(super) fn find<'j>(
    segments: &[Segment],
    start: &'j Json,
    root: &'j Json,
    budget: &mut Budget,
) -> Result<Matches<'j>, Stop> {
    search(segments, (start, root), 0, budget)
}

/// Like `find`, but counts `kept` retained nodes against the node limit.
fn search<'j>(
    segments: &[Segment],
    (start, root): (&'j Json, &'j Json),
    kept: usize,
    budget: &mut Budget,
) -> Result<Matches<'j>, Stop> {
    budget.spend(1)?;
    let node_limit = FREE_NODES.saturating_sub(kept);
    let mut search =
        Search { root, budget, nodes: Vec::new(), kept, node_limit, found: Vec::new() };
    search.nodes.push(Node { value: start, parent: 0, step: Step::Index(0) });
    let mut found = vec![0];
    for segment in segments {
        for at in found {
            search.follow(segment, at)?;
        }
        found = std::mem::take(&mut search.found);
    }
    Ok(Matches { nodes: search.nodes, found })
}

/// An evaluation of a path.
struct Search<'j, 'b> {
    root: &'j Json,
    budget: &'b mut Budget,
    nodes: Vec<Node<'j>>,
    /// Nodes retained by the command's other paths.
    kept: usize,
    /// Node count above which the limit is recomputed from the document's size.
    node_limit: usize,
    /// The current segment's matches so far.
    found: Vec<usize>,
}

/// A value on the descent from the value where a segment began.
struct Link<'j> {
    value: &'j Json,
    step: Step<'j>,
    /// Its index in `nodes`. Most links have no node.
    node: Option<usize>,
}

impl<'j> Search<'j, '_> {
    fn follow(&mut self, segment: &Segment, at: usize) -> Result<(), Stop> {
        let Node { value, step, .. } = self.nodes[at];
        let mut trail = vec![Link { value, step, node: Some(at) }];
        self.visit(segment, &mut trail)
    }

    /// Applies a segment to the trail's only value and, if it descends, to all descendants in
    /// pre-order.
    fn visit(&mut self, segment: &Segment, trail: &mut Vec<Link<'j>>) -> Result<(), Stop> {
        let mut open: Vec<Children<'j>> = self.apply(segment, trail)?.into_iter().collect();
        if !segment.descends {
            return Ok(());
        }
        while let Some(children) = open.last_mut() {
            let Some((step, value)) = children.next() else {
                open.pop();
                trail.pop();
                continue;
            };
            self.budget.spend(1)?;
            if matches!(value, Json::Array(_) | Json::Object(_)) {
                trail.push(Link { value, step, node: None });
                open.extend(self.apply(segment, trail)?);
            }
        }
        Ok(())
    }

    /// Applies a segment's selectors to the trail's last value, and returns that value's children.
    fn apply(
        &mut self,
        segment: &Segment,
        trail: &mut [Link<'j>],
    ) -> Result<Option<Children<'j>>, Stop> {
        let Some(&Link { value, .. }) = trail.last() else { return Ok(None) };
        for selector in &segment.selectors {
            self.select(selector, value, trail)?;
        }
        Ok(Some(Children::of(value)))
    }

    fn select(
        &mut self,
        selector: &Selector,
        value: &'j Json,
        trail: &mut [Link<'j>],
    ) -> Result<(), Stop> {
        self.budget.spend(1)?;
        match (selector, value) {
            (Selector::Name(name), Json::Object(members)) => {
                if let Some((name, value)) = members.entry(name) {
                    self.add(trail, Step::Name(name), value)?;
                }
            }
            (Selector::Index(index), Json::Array(elements)) => {
                let at = self.budget.dialect.place(*index, elements.len());
                if let Some((at, value)) = at.and_then(|at| Some((at, elements.get(at)?))) {
                    self.add(trail, Step::Index(at), value)?;
                }
            }
            (Selector::Slice(slice), Json::Array(elements)) => {
                for at in slice.places(elements.len()) {
                    self.budget.spend(1)?;
                    self.add(trail, Step::Index(at), &elements[at])?;
                }
            }
            (Selector::All, _) => {
                for (step, value) in Children::of(value) {
                    self.budget.spend(1)?;
                    self.add(trail, step, value)?;
                }
            }
            (Selector::Where(filter), _)
                if self.budget.dialect.filters_scalars()
                    && !matches!(value, Json::Array(_) | Json::Object(_)) =>
            {
                // Never the root, which commands do not change by its location.
                let node = trail.last().and_then(|link| link.node).filter(|node| *node != 0);
                if filter.accepts(value, self.root, self.budget)? {
                    self.found.extend(node);
                }
            }
            (Selector::Where(filter), _) => {
                for (step, value) in Children::of(value) {
                    self.budget.spend(1)?;
                    if filter.accepts(value, self.root, self.budget)? {
                        self.add(trail, step, value)?;
                    }
                }
            }
            _ => (),
        }
        Ok(())
    }

    /// Notes a match in the last value of the trail.
    fn add(&mut self, trail: &mut [Link<'j>], step: Step<'j>, value: &'j Json) -> Result<(), Stop> {
        let mut parent = 0;
        for link in trail {
            parent = match link.node {
                Some(node) => node,
                None => self.push(parent, link.step, link.value)?,
            };
            link.node = Some(parent);
        }
        let node = self.push(parent, step, value)?;
        self.found.push(node);
        Ok(())
    }

    fn push(&mut self, parent: usize, step: Step<'j>, value: &'j Json) -> Result<usize, Stop> {
        if self.nodes.len() >= self.node_limit {
            self.allow_more()?;
        }
        self.nodes.push(Node { value, parent, step });
        Ok(self.nodes.len() - 1)
    }

    /// Raises the node limit according to the document's size.
    ///
    /// # Errors
    /// The raised limit has been reached too.
    #[cold]
    fn allow_more(&mut self) -> Result<(), Stop> {
        let values = self.root.count_up_to(MAX_NODES).unwrap_or(MAX_NODES);
        self.budget.spend(values / COUNTED_PER_STEP)?;
        let node_limit = MAX_NODES.min(FREE_NODES + NODES_PER_VALUE * values);
        self.node_limit = node_limit.saturating_sub(self.kept);
        if self.nodes.len() < self.node_limit { Ok(()) } else { Err(Stop::TooLong) }
    }
}

/// The elements or members of a value.
pub(super) struct Children<'j> {
    of: &'j Json,
    next: usize,
}

impl<'j> Children<'j> {
    pub(super) fn of(value: &'j Json) -> Children<'j> {
        Children { of: value, next: 0 }
    }
}

impl<'j> Iterator for Children<'j> {
    type Item = (Step<'j>, &'j Json);

    fn next(&mut self) -> Option<Self::Item> {
        let at = self.next;
        self.next += 1;
        match self.of {
            Json::Array(elements) => elements.get(at).map(|value| (Step::Index(at), value)),
            Json::Object(members) => members.at(at).map(|(name, value)| (Step::Name(name), value)),
            _ => None,
        }
    }
}

impl Slice {
    /// The selected indexes in an array of `len` elements (RFC 9535, §2.3.4.2.2).
    fn places(&self, len: usize) -> impl Iterator<Item = usize> + use<> {
        let (len, step) = (len as i64, self.step);
        let bound = |index: Option<i64>, default: i64, low: i64, high: i64| {
            let index =
                index.map_or(default, |at| if at < 0 { at.saturating_add(len) } else { at });
            index.clamp(low, high)
        };
        let (from, to) = if step >= 0 {
            (bound(self.from, 0, 0, len), bound(self.to, len, 0, len))
        } else {
            // The default end is before the first element. An explicit -1 would count from the end.
            let to = self.to.map_or(-1, |to| bound(Some(to), 0, -1, len - 1));
            (bound(self.from, len - 1, -1, len - 1), to)
        };
        let mut next = from;
        std::iter::from_fn(move || {
            let inside = if step > 0 { next < to } else { step < 0 && next > to };
            let place = usize::try_from(next).ok().filter(|_| inside)?;
            next = next.saturating_add(step);
            Some(place)
        })
    }
}
