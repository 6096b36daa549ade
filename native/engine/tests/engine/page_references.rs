//! A type that makes mistakes with its pages: none of them may reach the log.

use std::sync::Arc;

use ferric_engine::io::sim::SimIo;
use ferric_engine::{
    Codec, Dirty, Engine, Footprint, Image, Malformed, Meta, Object, Op, Options, PageError,
    PageSource, Paged, WriteBack, WriteBackRequest, WriteError,
};

use crate::common::{NOW, get, key, put, quiet, simulated, wait};

const META: Meta = Meta { expiry_ms: 0, contents_expiry_ms: 0, kind: 1, flags: 1 };
/// The delta that makes a write-back due.
const CHANGE: &[u8] = b"change";

/// Spoils a write-back, whose delta is the family and the number of its only page.
type Mistake = fn(&mut WriteBack);

const MISTAKES: [(Mistake, &str); 4] = [
    (|built| built.pages.push(built.pages[0].clone()), "no page overwrites another"),
    (|built| built.pages.extend((0..64).map(|it| (it, vec![1]))), "where readers look"),
    (|built| built.delta[0] ^= 1, "the family of its pages"),
    (|built| built.pages.clear(), "only stored pages"),
];

/// A root, and the codec that decodes every image to it.
#[derive(Clone)]
struct Root {
    mistake: Mistake,
    family: u64,
    page: Option<u64>,
    is_dirty: bool,
}

impl Object for Root {
    fn apply(&mut self, delta: &[u8]) -> Result<(), Malformed> {
        self.is_dirty = delta == CHANGE;
        if !self.is_dirty {
            let ([family, page], []) = delta.as_chunks() else { return Err(Malformed) };
            self.family = u64::from_le_bytes(*family);
            self.page = Some(u64::from_le_bytes(*page));
        }
        Ok(())
    }

    fn heap_bytes(&self) -> usize {
        0
    }

    fn image_len(&self) -> usize {
        1
    }

    fn freeze(&self) -> Box<dyn Image> {
        Box::new(vec![0])
    }

    fn snapshot(&self) -> Option<Box<dyn Object>> {
        Some(Box::new(self.clone()))
    }

    fn paged(&self) -> Option<&dyn Paged> {
        Some(self)
    }
}

impl Paged for Root {
    fn footprint(&self) -> Footprint {
        Footprint { family: self.family, ..Footprint::default() }
    }

    fn element_count(&self) -> u64 {
        1
    }

    fn page_numbers(&self, out: &mut Vec<u64>) {
        out.extend(self.page);
    }

    fn dirty(&self) -> Dirty {
        Dirty { total: usize::from(self.is_dirty) << 30, ..Dirty::default() }
    }

    fn write_back(
        &self,
        request: WriteBackRequest<'_>,
        _: &mut dyn PageSource,
    ) -> Result<Option<WriteBack>, PageError> {
        let number = (request.new_number)().expect("a number");
        let delta = [request.family, number].map(u64::to_le_bytes).concat();
        let mut built = WriteBack { pages: vec![(number, vec![1])], delta, ..WriteBack::default() };
        (self.mistake)(&mut built);
        Ok(Some(built))
    }
}

impl Codec for Root {
    fn is_object(&self, meta: Meta, _: usize) -> bool {
        meta.kind == META.kind
    }

    fn decode(&self, _: Meta, _: &[u8]) -> Result<Box<dyn Object>, Malformed> {
        Ok(Box::new(self.clone()))
    }

    fn paged_flag(&self, kind: u8) -> u8 {
        u8::from(kind == META.kind)
    }
}

/// Why the log has failed in `write`. Reads must go on then, and writes after a restart.
fn failure_of(mistake: Mistake, write: fn(&Engine, Root)) -> Option<String> {
    let root = Root { mistake, family: 0, page: None, is_dirty: false };
    let open = |io: SimIo| {
        let options = Options { codec: Arc::new(root.clone()), ..quiet(Arc::new(io)) };
        Engine::open(options).expect("it opens")
    };
    let io = SimIo::new();
    let engine = open(io.clone());
    assert!(wait(&engine, put(&engine, b"other", b"1").expect("written")));
    write(&engine, root.clone());
    let failure = engine.failure()?;
    assert_eq!(put(&engine, b"other", b"2"), Err(WriteError::Failed));
    assert_eq!(get(&engine, b"other"), Some(b"1".to_vec()));
    let restarted = open(io.snapshot());
    assert!(wait(&restarted, put(&restarted, b"other", b"2").expect("written")));
    Some(failure)
}

fn expect_refusals(write: fn(&Engine, Root), further: (Mistake, &str)) {
    let _simulation = simulated();
    assert_eq!(failure_of(|_| {}, write), None);
    for (mistake, rule) in MISTAKES.into_iter().chain([further]) {
        let failure = failure_of(mistake, write).expect(rule);
        assert!(failure.contains(rule), "{failure}, instead of: {rule}");
    }
}

#[test]
fn a_draft_with_wrong_page_references_is_never_finished() {
    let write = |engine: &Engine, root: Root| {
        let mut access = engine.enter(NOW);
        let key = key(engine, &access, 0, b"value");
        let mut draft = access.lock(&key).draft(&key, Box::new(root)).expect("it has pages");
        let outcome = draft.apply(CHANGE).and_then(|()| draft.finish());
        assert_eq!(outcome.err(), engine.failure().map(|_| WriteError::Failed));
    };
    expect_refusals(write, (|built| built.replaced.push(built.pages[0].0), "only stored pages"));
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "deltas are rehearsed only with debug assertions")]
fn a_write_back_with_wrong_page_references_is_not_logged() {
    let write = |engine: &Engine, _: Root| {
        let mut access = engine.enter(NOW);
        let key = key(engine, &access, 0, b"value");
        let mut locked = access.lock(&key);
        locked.put(&key, META, &[0]).expect("written");
        assert!(locked.peek(&key).expect("in memory").is_some());
        locked.write(&[Op::Patch { key, meta: META, delta: CHANGE }]).expect("written");
        drop(locked);
        let page_records = access.len(engine.reserved_space() + 1);
        assert_eq!(page_records == 0, engine.failure().is_some());
    };
    expect_refusals(write, (|built| built.delta.push(0), "fits its root"));
}
