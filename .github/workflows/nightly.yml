# The long tier of tests/suites.
name: nightly
on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
    inputs:
      selection:
        description: Arguments of scripts/test, such as --only kube-*
        default: --long
permissions:
  contents: read
jobs:
  test:
    uses: ./.github/workflows/suites.yml
    with:
      selection: ${{ inputs.selection || '--long' }}
