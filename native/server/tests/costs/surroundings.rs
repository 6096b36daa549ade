//! What a server has beside the key of a command.

use crate::world::World;

/// One kind of thing, of which a server has many.
pub struct Surrounding {
    /// What grows, as examples name it. The first is its name.
    pub grows: &'static [&'static str],
    /// The smaller of its two numbers.
    pub size: usize,
    pub fill: fn(&mut World, usize),
}

pub const DATABASES: Surrounding = Surrounding {
    grows: &["databases"],
    size: 100,
    fill: |world, size| {
        world.connect_each(1, |_| {
            (2..size).map(|n| format!("SELECT {n}\r\nSET other 1\r\n")).collect()
        });
    },
};

pub const SURROUNDINGS: &[Surrounding] = &[
    Surrounding {
        grows: &["keys"],
        size: 200,
        fill: |world, size| {
            world.run(&format!("DEBUG POPULATE {size} key 100"));
            world.run_each(size / 4, |n| format!("EXPIRE key:{n} {}", 100_000 + n));
        },
    },
    DATABASES,
    Surrounding {
        grows: &["clients"],
        size: 100,
        fill: |world, size| world.connect_each(size, |_| "PING\r\n".into()),
    },
    Surrounding {
        grows: &["subscribers", "clients"],
        size: 50,
        fill: |world, size| {
            world.connect_each(size, |n| format!("SUBSCRIBE all c{n}\r\nSSUBSCRIBE all c{n}\r\n"));
        },
    },
    Surrounding {
        grows: &["patterns", "clients"],
        size: 50,
        fill: |world, size| world.connect_each(size, |n| format!("PSUBSCRIBE p{n}:*\r\n")),
    },
    Surrounding {
        grows: &["blocked", "clients"],
        size: 50,
        fill: |world, size| world.connect_each(size, |n| format!("BLPOP queue queue:{n} 0\r\n")),
    },
    Surrounding {
        grows: &["watchers", "clients"],
        size: 50,
        fill: |world, size| world.connect_each(size, |n| format!("WATCH watched watched:{n}\r\n")),
    },
    Surrounding {
        grows: &["trackers", "clients"],
        size: 50,
        fill: |world, size| {
            world.connect_each(size, |n| match n % 2 {
                0 => format!("HELLO 3\r\nCLIENT TRACKING ON\r\nGET cached:{n}\r\n"),
                _ => format!("HELLO 3\r\nCLIENT TRACKING ON BCAST PREFIX cached:{n}:\r\n"),
            });
        },
    },
    Surrounding {
        grows: &["users"],
        size: 20,
        fill: |world, size| world.run_each(size, |n| format!("ACL SETUSER u{n} on ~u{n}:* +get")),
    },
    Surrounding {
        grows: &["scripts"],
        size: 50,
        fill: |world, size| world.run_each(size, |n| format!("EVAL 'return {n}' 0")),
    },
    Surrounding {
        grows: &["libraries"],
        size: 10,
        fill: |world, size| {
            world.run_each(size, |n| {
                let code = format!("redis.register_function('f{n}', function() end)");
                format!(r##"FUNCTION LOAD "#!lua name=l{n}\n{code}""##)
            });
        },
    },
    Surrounding {
        grows: &["indexes"],
        size: 10,
        fill: |world, size| {
            world.run_each(size, |n| format!("FT.CREATE i{n} PREFIX 1 i{n}: SCHEMA f TAG"));
        },
    },
    Surrounding {
        grows: &["ids"],
        size: 50,
        fill: |world, size| world.run_each(size, |n| format!("ONCE id{n} 100000 SET once 1")),
    },
];
