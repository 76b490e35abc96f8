# The documentation as a web site; scripts/docs builds it. hooks.py chooses the files and makes the navigation.
site_name: kuberaft
site_description: A Raft-replicated key-value store that runs itself on Kubernetes
repo_url: https://github.com/kuberaft/kuberaft
edit_uri: ""
docs_dir: ..
site_dir: ../../target/site
hooks: [hooks.py]
strict: true
validation:
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
not_in_nav: "*"
theme:
  name: material
  logo: charts/kuberaft/icon.svg
  favicon: charts/kuberaft/icon.svg
  font: false
  features: [navigation.sections, navigation.footer, content.code.copy, search.highlight]
  palette:
    - { media: "(prefers-color-scheme: light)", scheme: default, primary: white }
    - { media: "(prefers-color-scheme: dark)", scheme: slate, primary: black }
extra_css: [docs/site/tables.css]
markdown_extensions:
  - sane_lists
  - pymdownx.superfences
  - toc:
      permalink: true
      # The anchors that GitHub makes.
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } }
