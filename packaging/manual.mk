# The manual as a static site (docs/building.md). release.mk includes this file.

MANUAL := packaging/manual

.PHONY: manual
manual: $(MANUAL)/node_modules/.package-lock.json ## build the manual as a static site with search in build/manual; fails on a dead link
	rm -rf build/manual build/manual-markdown
	e2e/setup/node.sh $(MANUAL)/node_modules/.bin/eleventy --config=$(MANUAL)/eleventy.config.js --quiet

$(MANUAL)/node_modules/.package-lock.json: $(MANUAL)/package.json $(MANUAL)/package-lock.json
	cd $(MANUAL) && $(CURDIR)/e2e/setup/node.sh npm ci --ignore-scripts --loglevel=error
	touch $@

# Packages include the manual. The lab builds packages, and a browser test reads the site.
deb release e2e test-all lab $(LAB_PARTS): manual
