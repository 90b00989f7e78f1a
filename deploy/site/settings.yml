# Zensical's settings. build.py adds the site's name and its navigation.
# The site loads nothing from another host, and works at any address, also as local files.
theme:
  font: false
  logo: assets/icon.svg
  favicon: assets/icon.svg
  features:
    - content.code.copy
    - navigation.footer
    - navigation.sections
    - toc.follow
  # The pictures follow the system's colour scheme, so the pages have no switch of their own.
  # Without the first entry, a browser would keep the scheme of its first visit.
  palette:
    - media: "(prefers-color-scheme)"
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
plugins:
  - search
  - offline
markdown_extensions:
  - attr_list
  - toc:
      permalink: true
extra_css:
  - assets/site.css
extra:
  generator: false
  # Unless one of these has `iframe-worker` in its name, `offline` loads such a script from a CDN.
  polyfills:
    - assets/iframe-worker.js
