"""The parts of `.ci/promises`.

A snapshot holds the API of a release as claims: lines of Rust that compile only as long as an item keeps its shape.
So rustc judges them, and an item may move or be hidden as long as its paths stay. Only `record` reads signatures from
rustdoc's unstable JSON. The check reads it just to find new types, and the rules of macros.

    compiler.py    runs cargo, rustc and rustdoc
    surface.py     finds all public items and their paths
    names.py       finds the paths of other crates' types
    syntax.py      writes types and generics
    claims.py      writes the claims about an item
    record.py      makes a snapshot of the claims that hold
    snapshot.py    reads and writes it
    check.py       finds breaks, and new types that cannot grow
    self_test.py   tries each kind of break
"""
