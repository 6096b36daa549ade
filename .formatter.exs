[
  locals_without_parens: [defnif: 1],
  inputs: [
    "{mix,cargo_compiler,.formatter}.exs",
    "{bench,config,lib,test}/**/*.{ex,exs}",
    "scripts/lib/adapters/**/*.exs",
    "examples/*/{mix,.formatter}.exs",
    "examples/*/{config,lib,test}/**/*.{ex,exs}"
  ]
]
