[
  locals_without_parens: [defnif: 1],
  inputs: [
    "{mix,cargo_compiler,.formatter}.exs",
    "{bench,config,lib,test}/**/*.{ex,exs}",
    "scripts/lib/adapters/**/*.exs",
    "examples/embedding/{mix,.formatter}.exs",
    "examples/embedding/{config,lib,test}/**/*.{ex,exs}"
  ]
]
