//! Streams, as a client sees them.

use ferric_server::testing::Fixture;

#[test]
fn xread_from_the_last_entry() {
    let mut fixture = Fixture::new();
    let nothing = "*-1\r\n";
    assert_eq!(fixture.run("XREAD STREAMS s +"), nothing);
    for id in ["1-0", "2-0", "3-0"] {
        fixture.run(&format!("XADD s {id} f v"));
    }
    let entry = |id: &str| {
        format!("*1\r\n*2\r\n$1\r\ns\r\n*1\r\n*2\r\n$3\r\n{id}\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n")
    };
    assert_eq!(fixture.run("XREAD COUNT 5 STREAMS s +"), entry("3-0"));
    fixture.run("XDEL s 3-0");
    assert_eq!(fixture.run("XREAD STREAMS s +"), entry("2-0"));
    fixture.run("XTRIM s MAXLEN 0");
    assert_eq!(fixture.run("XREAD STREAMS s +"), nothing);
    fixture.run("XADD s 4-0 f v");
    assert_eq!(fixture.run("XREAD BLOCK 0 STREAMS s +"), entry("4-0"));
}
