//! What grows in a comparison, and which examples run on it.

use ferric_commands::table::Flag;

use crate::example::Example;
use crate::surroundings::{DATABASES, SURROUNDINGS, Surrounding};
use crate::values::{STRING, SUBJECTS, Subject};
use crate::world::{Mode, Storage, World};

/// The size of a value whose surroundings grow.
const FIXED_SIZE: usize = 60;

const QUICK_SUBJECTS: &[&str] = &[
    "string",
    "list",
    "list of similar payloads",
    "hash with expiry",
    "set",
    "sorted set",
    "stream's consumers",
];

const QUICK_SURROUNDINGS: &[&str] = &["keys", "databases", "clients", "trackers"];

/// What an example names if it may log a whole value that is short.
pub const SHORT: &str = "short";

/// How a cost may depend on the size.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Growth {
    /// At most as its logarithm.
    Flat,
    /// At most as the size times its logarithm.
    Linear,
}

#[derive(Clone, Copy)]
pub enum Scenario {
    /// The value at `k` grows.
    Value(&'static Subject, Storage),
    /// All surroundings grow together, for the examples that may depend on none.
    Everything,
    /// One of them grows, for the examples that may depend on some.
    Many(&'static Surrounding),
}

/// Sections of examples.txt, and the value at `k` for them.
pub struct Part {
    pub subject: &'static Subject,
    pub sections: Vec<&'static str>,
}

impl Scenario {
    pub fn of_values(storage: Storage) -> impl Iterator<Item = Scenario> {
        let applies = move |subject: &&Subject| match storage {
            Storage::Short => subject.short_size.is_some(),
            Storage::Whole => true,
            Storage::Paged | Storage::Cold => subject.can_have_pages,
        };
        SUBJECTS.iter().filter(applies).map(move |subject| Scenario::Value(subject, storage))
    }

    pub fn of_surroundings() -> impl Iterator<Item = Scenario> {
        SURROUNDINGS.iter().map(Scenario::Many).chain([Scenario::Everything])
    }

    pub fn name(self) -> String {
        match self {
            Scenario::Value(subject, storage) => {
                format!("{} {}", format!("{storage:?}").to_lowercase(), subject.name)
            }
            Scenario::Everything => "many of everything".into(),
            Scenario::Many(surrounding) => format!("many {}", surrounding.grows[0]),
        }
    }

    pub fn storage(self) -> Storage {
        match self {
            Scenario::Value(_, storage) => storage,
            _ => Storage::Whole,
        }
    }

    /// Whether `.ci/run` has it.
    pub fn is_quick(self) -> bool {
        match self {
            Scenario::Value(subject, Storage::Short | Storage::Whole) => {
                QUICK_SUBJECTS.contains(&subject.name)
            }
            Scenario::Value(..) | Scenario::Everything => false,
            Scenario::Many(surrounding) => QUICK_SURROUNDINGS.contains(&surrounding.grows[0]),
        }
    }

    pub fn modes(self) -> &'static [Mode] {
        // Each run on a cold value has to open the store again.
        if self.storage() == Storage::Cold { &[Mode::Alone] } else { &Mode::ALL }
    }

    pub fn parts(self) -> Vec<Part> {
        let server = Part { subject: &STRING, sections: vec!["server"] };
        match self {
            Scenario::Value(subject, _) => {
                vec![Part { subject, sections: subject.sections.into() }]
            }
            Scenario::Many(_) => vec![server],
            Scenario::Everything => {
                let mut parts: Vec<Part> = Vec::new();
                for subject in SUBJECTS {
                    let mut sections = subject.sections.to_vec();
                    sections.retain(|it| !parts.iter().any(|part| part.sections.contains(it)));
                    parts.push(Part { subject, sections });
                }
                parts.push(server);
                parts
            }
        }
    }

    /// `None` if the example does not run here.
    pub fn growth_of(self, example: &Example) -> Option<Growth> {
        let names = |sizes: &[&str]| sizes.iter().any(|it| example.grows_with.contains(it));
        let growth = |sizes| if names(sizes) { Growth::Linear } else { Growth::Flat };
        let names_surroundings = || SURROUNDINGS.iter().any(|it| names(it.grows));
        let writes = || example.entries.iter().any(|entry| entry.has(Flag::Write));
        match self {
            Scenario::Value(_, Storage::Short) if !writes() || names(&[SHORT]) => None,
            // What may go through the whole value may also read or log it. A tenth of its size,
            // at which it would be measured, is too little for pages.
            Scenario::Value(subject, storage)
                if storage != Storage::Whole && names(subject.grows) =>
            {
                None
            }
            Scenario::Value(subject, _) => Some(growth(subject.grows)),
            Scenario::Everything => (!names_surroundings()).then_some(Growth::Flat),
            Scenario::Many(surrounding) => names_surroundings().then(|| growth(surrounding.grows)),
        }
    }

    /// A server with the surroundings, at this percentage of their sizes.
    pub fn open(self, percent: usize) -> World {
        let surroundings = match self {
            Scenario::Value(..) => &[],
            Scenario::Everything => SURROUNDINGS,
            Scenario::Many(surrounding) => std::slice::from_ref(surrounding),
        };
        let has_databases = surroundings.iter().any(|it| it.grows == DATABASES.grows);
        let databases = if has_databases { DATABASES.size * percent / 100 } else { 0 };
        let mut world = World::new(self.storage(), databases);
        for surrounding in surroundings {
            (surrounding.fill)(&mut world, surrounding.size * percent / 100);
        }
        world
    }

    /// Gives `k` a new value. If that is what grows, it has this percentage of its size.
    pub fn fill(self, world: &mut World, subject: &Subject, percent: usize) {
        let size = match self {
            Scenario::Value(_, Storage::Short) => {
                subject.short_size.expect("it can be short") * percent / 100
            }
            Scenario::Value(..) => subject.size * percent / 100,
            _ => FIXED_SIZE,
        };
        world.size = size;
        world.run("DEL k copy");
        (subject.fill)(world, size);
        match self {
            // A new base replaces the deltas so far, which `RENAME` and `COPY` would list.
            Scenario::Value(_, Storage::Whole) => world.run("DEBUG RELOAD"),
            Scenario::Value(_, Storage::Paged | Storage::Cold) => {
                assert!(world.settle(), "{} has no pages", self.name());
            }
            _ => {}
        }
        if self.storage() == Storage::Cold {
            world.close();
        }
    }
}
