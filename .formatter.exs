[
  locals_without_parens: [defnif: 1],
  inputs: [
    "{mix,.formatter}.exs",
    "{bench,compilers,config,lib,test}/**/*.{ex,exs}",
    "scripts/lib/**/*.exs",
    "examples/*/{mix,.formatter}.exs",
    "examples/*/{config,lib,test}/**/*.{ex,exs}"
  ]
]
