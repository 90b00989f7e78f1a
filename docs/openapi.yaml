openapi: 3.0.3
info:
  title: pgregent's REST API
  version: "1"
  description: >-
    Patroni's endpoints, names and status codes, served by every agent on its REST port. See rest-api.md. HEAD and
    OPTIONS respond like GET, without a body. Patroni's paths may end in a slash.
  license: {name: MIT, url: "https://opensource.org/license/mit"}
servers:
  - url: http://localhost:8008
security: []
tags:
  - {name: checks, description: "200 if the condition is true right now, otherwise 503"}
  - {name: documents, description: the state of the member and the cluster}
  - {name: page, description: the web page}
  - {name: configuration, description: the dynamic configuration}
  - {name: actions, description: operations on the member or the cluster}
  - {name: signed, description: "requests of pgregent's own commands, signed with the cluster's key; a request with an unknown field gets 400 and the code unknown_option; the answers with WAL, catalogs, logs or the configuration's secrets are only given encrypted"}
paths:
  /:
    get:
      tags: [checks]
      summary: "the member is the primary and accepts writes"
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "503": {$ref: "#/components/responses/Member"}
  /async:
    get:
      tags: [checks]
      summary: "the member is an asynchronous standby"
      parameters:
        - {$ref: "#/components/parameters/lag"}
        - {$ref: "#/components/parameters/replication_state"}
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "400": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Member"}
  /asynchronous:
    get:
      tags: [checks]
      summary: "like /async"
      parameters:
        - {$ref: "#/components/parameters/lag"}
        - {$ref: "#/components/parameters/replication_state"}
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "400": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Member"}
  /health:
    get:
      tags: [checks]
      summary: "PostgreSQL is running"
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "503": {$ref: "#/components/responses/Member"}
  /leader:
    get:
      tags: [checks]
      summary: "the member is the primary and accepts writes"
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "503": {$ref: "#/components/responses/Member"}
  /master:
    get:
      tags: [checks]
      summary: "the member is the primary and accepts writes"
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "503": {$ref: "#/components/responses/Member"}
  /primary:
    get:
      tags: [checks]
      summary: "the member is the primary and accepts writes"
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "503": {$ref: "#/components/responses/Member"}
  /quorum:
    get:
      tags: [checks]
      summary: "the member is a quorum standby (synchronous_mode quorum)"
      parameters:
        - {$ref: "#/components/parameters/lag"}
        - {$ref: "#/components/parameters/replication_state"}
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "400": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Member"}
  /read-only:
    get:
      tags: [checks]
      summary: "like /replica, or the member accepts writes"
      parameters:
        - {$ref: "#/components/parameters/lag"}
        - {$ref: "#/components/parameters/replication_state"}
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "400": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Member"}
  /read-only-quorum:
    get:
      tags: [checks]
      summary: "like /quorum, or the member accepts writes"
      parameters:
        - {$ref: "#/components/parameters/lag"}
        - {$ref: "#/components/parameters/replication_state"}
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "400": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Member"}
  /read-only-sync:
    get:
      tags: [checks]
      summary: "like /sync, or the member accepts writes"
      parameters:
        - {$ref: "#/components/parameters/lag"}
        - {$ref: "#/components/parameters/replication_state"}
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "400": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Member"}
  /read-only-synchronous:
    get:
      tags: [checks]
      summary: "like /sync, or the member accepts writes"
      parameters:
        - {$ref: "#/components/parameters/lag"}
        - {$ref: "#/components/parameters/replication_state"}
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "400": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Member"}
  /read-write:
    get:
      tags: [checks]
      summary: "the member is the primary and accepts writes"
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "503": {$ref: "#/components/responses/Member"}
  /replica:
    get:
      tags: [checks]
      summary: "the member is a running standby of this cluster"
      parameters:
        - {$ref: "#/components/parameters/lag"}
        - {$ref: "#/components/parameters/replication_state"}
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "400": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Member"}
  /standby-leader:
    get:
      tags: [checks]
      summary: "this member leads a standby cluster"
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "503": {$ref: "#/components/responses/Member"}
  /standby_leader:
    get:
      tags: [checks]
      summary: "this member leads a standby cluster"
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "503": {$ref: "#/components/responses/Member"}
  /sync:
    get:
      tags: [checks]
      summary: "the member is a synchronous standby (synchronous_mode on)"
      parameters:
        - {$ref: "#/components/parameters/lag"}
        - {$ref: "#/components/parameters/replication_state"}
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "400": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Member"}
  /synchronous:
    get:
      tags: [checks]
      summary: "like /sync"
      parameters:
        - {$ref: "#/components/parameters/lag"}
        - {$ref: "#/components/parameters/replication_state"}
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "400": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Member"}
  /liveness:
    get:
      tags: [checks]
      summary: the agent's main loop is running
      responses:
        "200": {description: the loop is running}
        "503": {description: the loop is not running}
  /readiness:
    get:
      tags: [checks]
      summary: the member accepts writes, or streams with acceptable lag
      parameters:
        - {$ref: "#/components/parameters/lag"}
        - {$ref: "#/components/parameters/mode"}
      responses:
        "200": {description: this member is ready}
        "400": {$ref: "#/components/responses/Error"}
        "503": {description: this member is not ready}
  /patroni:
    get:
      tags: [documents]
      summary: this member
      responses:
        "200": {$ref: "#/components/responses/Member"}
  /cluster:
    get:
      tags: [documents]
      summary: all known members
      responses:
        "200":
          description: the members, sorted by name
          content:
            application/json:
              schema:
                type: object
                required: [scope, members]
                properties:
                  scope: {type: string}
                  members:
                    type: array
                    items: {$ref: "#/components/schemas/ClusterMember"}
                  pause: {type: boolean}
                  scheduled_switchover:
                    type: object
                    properties:
                      at: {type: string, format: date-time}
                      from: {type: string, description: the primary}
                      to: {type: string, description: the standby to promote}
  /failsafe:
    get:
      tags: [documents]
      summary: the members' API URLs
      responses:
        "200":
          description: the URL of each member's /patroni, by the member's name
          content:
            application/json: {schema: {type: object, additionalProperties: {type: string}}}
  /history:
    get:
      tags: [documents]
      summary: the timeline history
      responses:
        "200":
          description: the ended timelines, oldest first
          content:
            application/json:
              schema:
                type: array
                items:
                  type: array
                  description: ended timeline, LSN (bytes), reason, time (ISO 8601), new primary
                  minItems: 5
                  maxItems: 5
                  items: {}
  /metrics:
    get:
      tags: [documents]
      summary: Prometheus' text format
      responses:
        "200":
          description: "metrics with Patroni's names, and pgregent's own with names like pgregent_term"
          content:
            text/plain: {schema: {type: string}}
  /pgregent/status:
    get:
      tags: [documents]
      summary: pgregent's own view of the cluster
      parameters:
        - {name: renew, in: query, schema: {type: string}, description: "if present, the agent then repeats its checks if they are older than 10 s"}
      responses:
        "200":
          description: >-
            the cluster as this member sees it. `v` is the version of this format, and `version` the
            pgregent version of this agent. Each of `members` has `problems`, a
            list of `kind` and `text`; monitoring.md explains the kinds. `trusted_cas` has the
            SHA-256 of each CA by which this agent verifies other agents, and `hold_timeout` the seconds
            for which entry points should hold a new connection. `state_code` is the code of
            this member's own state; see messages.md. Each other field that ends in `_code` has the code of
            the refusal or failure beside it. Programs should read codes, because sentences change.
            `health` is the verdict of monitoring.md, and `checks` the findings that it takes from the regular checks.
            `verdict` has the
            cluster's `condition` (writable, commits_blocked, no_primary, unknown or standby_cluster)
            and a `summary`. In an outage it also has `since` (Unix time, or null), the `reason` and its
            `code`, the members that are `needed`, and the `remedy`. `hosts`
            has what the loss of each member's host would do, and `sites` the same for each site:
            `loses_commits`, `stops_writes`, `stops_dcs`, `may_stop_dcs` (unknown) and a `text`. Both are empty in an
            outage. `candidates` could take over if only the primary stopped, and not its host.
            `operations` has the `id`, `kind`, `step`, `outcome` and `code` of the operations that
            requests have started; see rest-api.md
          content:
            application/json: {schema: {type: object}}
  /pgregent/forecast:
    get:
      tags: [documents]
      summary: the status, after a check of the DCS's servers
      responses:
        "200":
          description: >-
            the same as /pgregent/status, whose forecasts count the DCS's servers that are down only
            for 10 s after such a check. It takes up to 5 s if a server hangs
          content:
            application/json: {schema: {type: object}}
  /pgregent/stalls:
    get:
      tags: [documents]
      summary: the stalls that this agent has recorded
      description: timeout.md explains the record. /pgregent/doctor has the stalls of all agents, combined.
      responses:
        "200":
          description: >-
            `since`, `watched`, `counts` and `longest` as in `pgregent doctor --format json`; the
            `absences` of primaries that came back, and the `boots` of this host
          content:
            application/json: {schema: {type: object}}
  /pgregent/routes:
    get:
      tags: [documents]
      summary: the stream by which `pgregent gate` routes clients
      description: >-
        A gate describes itself for `pgregent doctor` with the parameters `name`, `unreachable`,
        `lacks_ca` and `rival`. With `diverts`, it says that this standby lags, and that other servers
        get its readers. The header Pgregent-Gate-Number tells it which standby to prefer.
      responses:
        "200":
          description: >-
            an endless response with one JSON object per line, sent when it changes. It has the
            `scope`, the `register`, the state of this `member` and of the `primary`, the members'
            `api_urls` and `identities`, the `trusted_cas`, and the `hold_timeout`. About once a second, an empty line says that the
            last object still holds
          content:
            application/x-ndjson: {schema: {type: string}}
        "400": {description: the request does not use HTTP/1.1}
        "503": {description: the agent already serves 500 gates (`too_many_gates`)}
  /pgregent/events:
    get:
      tags: [documents]
      summary: this member's recent events
      parameters:
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 2000, default: 100}}
      responses:
        "200":
          description: the last `events`, and in `history` the last 100 about downtime and changes, both oldest first; monitoring.md explains them
          content:
            application/json: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Error"}
  /pgregent/doctor:
    get:
      tags: [documents]
      summary: the findings of `pgregent doctor`, except those about open access
      description: All requests within 10 s get the same answer. `health` also counts the omitted findings, without their details. `at` is the time of the checks. `resources` is internal to the web page; its format may change.
      responses:
        "200":
          description: the document of `pgregent doctor --format json`; monitoring.md explains it
          content:
            application/json: {schema: {type: object}}
        "409": {$ref: "#/components/responses/Error"}
  /manual:
    get:
      tags: [page]
      summary: a redirection to the manual's first page
      description: Commands request it to learn whether this agent serves the manual. GET and HEAD only.
      responses:
        "302": {description: "the first page is /manual/"}
  /manual/{name}:
    get:
      tags: [page]
      summary: a page of the manual as HTML, or a file that a page refers to
      description: GET and HEAD only.
      parameters:
        - {name: name, in: path, required: true, schema: {type: string}, example: troubleshooting}
      responses:
        "200": {description: the page or file}
        "404": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /ui:
    get:
      tags: [page]
      summary: the web page of the cluster
      responses:
        "200":
          description: the page
          content:
            text/html: {schema: {type: string}}
  /ui/{file}:
    get:
      tags: [page]
      summary: a script, style sheet or image of the page
      parameters:
        - {name: file, in: path, required: true, schema: {type: string}}
      responses:
        "200": {description: the file}
        "404": {$ref: "#/components/responses/Error"}
  /ui/events:
    get:
      tags: [page]
      summary: the last events of all members
      description: Internal to the web page; the format may change between releases. GET only.
      parameters:
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 2000, default: 100}}
      responses:
        "200":
          description: the events, newest first
          content:
            application/json: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Error"}
  /ui/stream:
    get:
      tags: [page]
      summary: the page's data, as server-sent events
      description: Internal to the web page; the format may change between releases. GET only.
      responses:
        "200":
          description: events until the client disconnects
          content:
            text/event-stream: {schema: {type: string}}
        "503": {$ref: "#/components/responses/Error"}
  /ui/action:
    post:
      tags: [page]
      summary: preview, start or follow an action of the page's dialogs
      description: >-
        Internal to the web page; the format may change between releases. The agent that serves the page sends the signed requests
        that the command would send.
      security: [{basic: []}, {}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [action]
              properties:
                action: {type: string, enum: [preview, restart, reinitialize, warm, switchover, follow, configure]}
                member: {type: string}
                confirmed: {$ref: "#/components/schemas/Situation"}
      responses:
        "200": {description: the warnings or the progress}
        "202": {description: the operation has started}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "409": {$ref: "#/components/responses/Error"}
        "415": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /config:
    get:
      tags: [configuration]
      summary: the current dynamic configuration; masked unless the caller may change it
      security: [{basic: []}, {}]
      responses:
        "200": {$ref: "#/components/responses/Configuration"}
    patch:
      tags: [configuration]
      summary: change the dynamic configuration (JSON Merge Patch; null removes a key)
      security: [{basic: []}, {}]
      requestBody: {$ref: "#/components/requestBodies/Configuration"}
      responses:
        "200": {$ref: "#/components/responses/Configuration"}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
        "411": {$ref: "#/components/responses/Error"}
        "422": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
    put:
      tags: [configuration]
      summary: replace the dynamic configuration
      security: [{basic: []}, {}]
      requestBody: {$ref: "#/components/requestBodies/Configuration"}
      responses:
        "200": {$ref: "#/components/responses/Configuration"}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "411": {$ref: "#/components/responses/Error"}
        "422": {$ref: "#/components/responses/Error"}
        "502": {$ref: "#/components/responses/Error"}
  /switchover:
    post:
      tags: [actions]
      summary: switch over to a standby, now or at a scheduled time
      security: [{basic: []}, {}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [leader]
              properties:
                leader: {type: string, description: "the current primary; the request is rejected if another member is the primary"}
                candidate: {type: string, description: the standby to promote}
                member: {type: string, description: older name of `candidate`}
                site: {type: string, description: "the site of the standby to promote; ignored if there is a `candidate`"}
                scheduled_at: {type: string, format: date-time, description: "when to start; default: now"}
                skip_warmup: {type: boolean, description: "do not wait up to 10 s for the candidate's cache"}
                empty_unlogged_tables: {type: boolean, description: "give up the rows of unlogged tables, instead of being refused"}
      responses:
        "200": {$ref: "#/components/responses/Text"}
        "202": {$ref: "#/components/responses/Text"}
        "400": {$ref: "#/components/responses/Text"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "411": {$ref: "#/components/responses/Error"}
        "412": {$ref: "#/components/responses/Text"}
        "422": {$ref: "#/components/responses/Text"}
        "503": {$ref: "#/components/responses/Text"}
    delete:
      tags: [actions]
      summary: cancel the scheduled switchover
      security: [{basic: []}, {}]
      responses:
        "200": {$ref: "#/components/responses/Text"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/Text"}
        "409": {$ref: "#/components/responses/Text"}
        "503": {$ref: "#/components/responses/Text"}
  /failover:
    post:
      tags: [actions]
      summary: make the candidate the primary, by a switchover from the current primary
      security: [{basic: []}, {}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [candidate]
              properties:
                leader: {type: string, description: "the current primary; the request is rejected if another member is the primary"}
                candidate: {type: string, description: the standby to promote}
                member: {type: string, description: older name of `candidate`}
                scheduled_at: {type: string, description: "rejected: only a switchover can be scheduled"}
                empty_unlogged_tables: {type: boolean, description: "give up the rows of unlogged tables, instead of being refused"}
      responses:
        "200": {$ref: "#/components/responses/Text"}
        "400": {$ref: "#/components/responses/Text"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "411": {$ref: "#/components/responses/Error"}
        "412": {$ref: "#/components/responses/Text"}
        "503": {$ref: "#/components/responses/Text"}
  /reload:
    post:
      tags: [actions]
      summary: reload the agent's configuration file
      security: [{basic: []}, {}]
      responses:
        "202": {$ref: "#/components/responses/Text"}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
  /restart:
    post:
      tags: [actions]
      summary: restart this member's PostgreSQL, and wait for the result
      description: The agent first tries a start and the logins, and answers 503 if one of them fails. A scheduled restart is tried when it is due.
      security: [{basic: []}, {}]
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                role: {type: string, enum: [primary, replica, standby_leader]}
                postgres_version: {type: string, description: "only if PostgreSQL is older than this, as in 15.4"}
                restart_pending: {type: boolean, description: only if changed parameters need a restart}
                timeout: {description: "how long to wait: a number of seconds, or a string such as 1min"}
                schedule: {type: string, format: date-time, description: "when to restart; default: now"}
      responses:
        "200": {$ref: "#/components/responses/Text"}
        "202": {$ref: "#/components/responses/Text"}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Text"}
        "422": {$ref: "#/components/responses/Text"}
        "500": {$ref: "#/components/responses/Text"}
        "503": {$ref: "#/components/responses/Text"}
    delete:
      tags: [actions]
      summary: cancel the scheduled restart
      security: [{basic: []}, {}]
      responses:
        "200": {$ref: "#/components/responses/Text"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/Text"}
  /reinitialize:
    post:
      tags: [actions]
      summary: reinitialize this standby from a new base backup, and wait until the backup has started
      security: [{basic: []}, {}]
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                force: {type: boolean, description: accepted and ignored}
                from_leader: {type: boolean, description: "clone the primary with pg_basebackup, regardless of clonefrom and create_replica_methods"}
                in_place: {type: boolean, description: "overwrite the data, which needs no room for a second copy"}
      responses:
        "200": {$ref: "#/components/responses/Text"}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Text"}
  /warmup:
    post:
      tags: [actions]
      summary: ask the primary to warm the caches of a switchover's candidates; changes no data
      security: [{basic: []}, {}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [ticket, term, candidate, site]
              properties:
                ticket: {type: string, description: "any new text; repeat the request with it until `is_done`"}
                term: {type: integer, description: "`term` in /pgregent/status"}
                candidate: {type: string, description: "empty: the first warm one of the best standbys"}
                site: {type: string, description: "empty: any site"}
      responses:
        "200":
          description: the progress
          content:
            application/json:
              schema:
                type: object
                properties:
                  is_done: {type: boolean, description: "waiting is of no further use, also because the switchover would be refused"}
                  text: {type: string}
                  wait: {type: number, description: "`warmup.wait`"}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "411": {$ref: "#/components/responses/Error"}
  /running-work:
    post:
      tags: [actions]
      summary: name this member's sessions that run DDL or have an old transaction; changes nothing
      security: [{basic: []}, {}]
      responses:
        "200":
          description: the sessions, without the texts of their statements
          content:
            application/json:
              schema:
                type: object
                properties:
                  sessions: {type: array, items: {type: object}, description: "up to ten, each with `pid`, `database`, `user`, `command` and `seconds`"}
                  has_more: {type: boolean}
                  failure: {type: string, description: why the server could not be asked; else empty}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
  /unlogged-tables:
    post:
      tags: [actions]
      summary: name this primary's unlogged tables that have rows and are not disposable; changes nothing
      security: [{basic: []}, {}]
      responses:
        "200":
          description: what was found within 10 s
          content:
            application/json:
              schema:
                type: object
                properties:
                  names: {type: array, items: {type: string}, description: "up to ten, as database.schema.table"}
                  has_more: {type: boolean}
                  failure: {type: string, description: why the search is incomplete; empty if it is complete}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
  /setup:
    post:
      tags: [actions]
      summary: describe this member's parameters and access rules, without secrets; changes nothing
      security: [{basic: []}, {}]
      responses:
        "200":
          description: the description, which commands compare between members; internal to pgregent
          content:
            application/json: {schema: {type: object}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "409": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /pgregent/restart:
    post:
      tags: [signed]
      summary: start a restart of this member's PostgreSQL
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [started_at]
              properties:
                started_at: {type: string, description: "this member's `started_at` in /pgregent/status"}
                terminate: {type: boolean, description: end the sessions that keep a pooler from pausing}
                trial: {type: boolean, description: "refuse if the running server would not start again, or if it or its standbys could not log in"}
                accepted: {type: array, items: {type: string}, description: the kinds of the trial's findings that do not refuse}
                confirmed: {$ref: "#/components/schemas/Situation"}
      responses:
        "202": {$ref: "#/components/responses/Started"}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/drill:
    post:
      tags: [signed]
      summary: inject a fault on this member; requires `pgregent.drill` in its configuration
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [fault, started_at]
              properties:
                fault: {type: string, enum: [agent, postgres, node, freeze, partition]}
                seconds: {type: number, default: 5, description: how long a freeze or a partition lasts}
                started_at: {type: string, description: "this member's `started_at` in /pgregent/status"}
      responses:
        "202": {description: the fault is injected after 0.1 s}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/reset-damping:
    post:
      tags: [signed]
      summary: do not count the failovers so far as a flapping link; sent by `pgregent drill`
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [term]
              properties:
                term: {type: integer, description: the current term}
      responses:
        "202": {description: the failovers up to this term no longer count}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/promotion:
    post:
      tags: [signed]
      summary: record whether a standby cluster's promotion replaces its upstream; sent by `pgregent promote-cluster`
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [term]
              properties:
                term: {type: integer, description: the current term}
                kind: {type: string, description: "`replacement`, `rehearsal`, or `none` to withdraw either before the promotion; by default a replacement, unless the upstream accepts writes"}
      responses:
        "202": {description: the register is about to get the `kind` of the answer}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/switch-cluster:
    post:
      tags: [signed]
      summary: report what a planned switch between two clusters depends on; sent by `pgregent switch-cluster`
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [action]
              properties:
                action: {type: string, enum: [look, progress, archive, unlogged]}
                host: {type: string, description: "for `look`: the other cluster's hosts, in which the member tries to log in"}
                port: {type: string, description: "for `look`: their PostgreSQL ports"}
                originals: {type: object, description: "for `progress`: the LSN to which the copy of each logical slot advances first"}
      responses:
        "200": {description: "the member's gates and logins, its position in the WAL, its archive's state, or the upstream's unlogged tables"}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /pgregent/isolation:
    post:
      tags: [signed]
      summary: say whether this member is kept away from production for a rehearsal; sent by `pgregent promote-cluster`
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object}
      responses:
        "200": {description: "`why_not` is empty if the member can neither archive nor run a subscription"}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/replacement:
    post:
      tags: [signed]
      summary: tell this member that a promoted standby cluster has replaced its cluster; sent by agents
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [notice]
              properties:
                notice: {type: object, description: "the successor's timelines, servers and slot, and whether it withdraws an earlier notice"}
      responses:
        "200": {description: "the member has saved the notice, if that concerns its cluster"}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /pgregent/second-site:
    post:
      tags: [signed]
      summary: introduce a standby cluster to its upstream, or ask it whether it has replaced that; sent by agents
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [action]
              properties:
                action: {type: string, enum: [introduce, ask]}
                api_urls: {type: array, items: {type: string}, description: "with `introduce`, the standby cluster's agents"}
      responses:
        "200": {description: "the member has saved the addresses; for `ask`, the encrypted `notice` of a member that leads its cluster"}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/incidents:
    post:
      tags: [signed]
      summary: share or clear reports of lost data; sent by agents and by `pgregent clear-reports`
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                incidents: {type: array, items: {type: object}, description: "each report's kind, text, time and member, and whether it is cleared"}
      responses:
        "200": {description: "all `incidents` that the member knows now"}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/accept-storage:
    post:
      tags: [signed]
      summary: let this member run on the storage that it has; sent by `pgregent disks --accept-loss`
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [started_at]
              properties:
                started_at: {type: string, description: as in /pgregent/status}
      responses:
        "200": {description: the member no longer waits for its missing tablespaces}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /pgregent/trust-disks:
    post:
      tags: [signed]
      summary: replace the lost markers of this member's disks; sent by `pgregent disks --trust`
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [started_at, texts]
              properties:
                started_at: {type: string, description: as in /pgregent/status}
                texts: {type: array, items: {type: string}, description: the problems of the disks that the operator was shown}
      responses:
        "200": {description: the disks are marked}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /pgregent/claim-archive:
    post:
      tags: [signed]
      summary: record this primary's cluster as the owner of its archive; sent by `pgregent claim-archive`
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [started_at]
              properties:
                started_at: {type: string, description: as in /pgregent/status}
      responses:
        "200": {description: the cluster owns the stanza in every readable repository}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /pgregent/schedule:
    post:
      tags: [signed]
      summary: schedule a restart of this member's PostgreSQL, or a switchover
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [action, asked, started_at, schedules]
              properties:
                action: {type: string, enum: [restart, switchover]}
                asked: {type: object, description: "the body of POST /restart with `schedule`, or of POST /switchover with `scheduled_at`"}
                started_at: {type: string, description: "this member's `started_at` in /pgregent/status"}
                schedules: {type: integer, description: "this member's `schedules` in /pgregent/status"}
                confirmed: {$ref: "#/components/schemas/Situation"}
      responses:
        "202": {description: the operation is scheduled}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /pgregent/reinitialize:
    post:
      tags: [signed]
      summary: start to reinitialize this standby
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [incarnation]
              properties:
                incarnation: {type: string, description: "this member's `incarnation` in /pgregent/status"}
                from_leader: {type: boolean, description: as for /reinitialize}
                in_place: {type: boolean, description: as for /reinitialize}
                confirmed: {$ref: "#/components/schemas/Situation"}
      responses:
        "202": {$ref: "#/components/responses/Started"}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/switchover:
    post:
      tags: [signed]
      summary: start a switchover
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [term, candidate]
              properties:
                term: {type: integer, description: "the current `term` in /pgregent/status"}
                candidate: {type: string, description: "the standby to promote; empty: the one with the most WAL"}
                site: {type: string, description: "if `candidate` is empty, the site of the standby to promote"}
                terminate: {type: boolean, description: end the sessions that keep a pooler from pausing}
                empty_unlogged_tables: {type: boolean, description: "give up the rows of unlogged tables, instead of being refused"}
      responses:
        "202": {$ref: "#/components/responses/Started"}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/show-config:
    post:
      tags: [signed]
      summary: the dynamic configuration in the DCS, with its version
      security: [{signature: []}]
      responses:
        "200":
          description: "`config`, and its `version` in the DCS"
          content:
            application/json: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /unapplied-settings:
    post:
      tags: [actions]
      summary: wait until this member has applied a change, and name the settings that are not in effect; changes nothing
      security: [{basic: []}, {}]
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                dynamic: {type: boolean, description: also wait for the dynamic configuration that the DCS has now}
      responses:
        "200": {description: "`unapplied`, a list of objects with `kind`, `setting`, `text` and `remedy`"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "503": {$ref: "#/components/responses/Error"}
  /pgregent/unapplied-settings:
    post:
      tags: [signed]
      summary: as `POST /unapplied-settings`
      security: [{signature: []}]
      responses:
        "200": {description: as for `POST /unapplied-settings`}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "503": {$ref: "#/components/responses/Error"}
  /pgregent/edit-config:
    post:
      tags: [signed]
      summary: replace the dynamic configuration if the DCS still has the given version
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [config, version]
              properties:
                config: {type: object, description: the complete new configuration}
                version: {type: integer, description: "the version to replace, from /pgregent/show-config"}
      responses:
        "200": {description: the configuration was stored}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
        "422": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /pgregent/reload:
    post:
      tags: [signed]
      summary: reload this member's configuration file, and wait for the result
      security: [{signature: []}]
      responses:
        "200":
          description: "`remarks`: warnings, and what each change needs that has not taken effect"
          content:
            application/json: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "422": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /pgregent/facts:
    post:
      tags: [signed]
      summary: gather what `pgregent doctor` needs to know about this member; changes nothing
      security: [{signature: []}]
      responses:
        "200":
          description: the facts; internal to pgregent
          content:
            application/json: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
  /pgregent/setup:
    post:
      tags: [signed]
      summary: as `POST /setup`
      security: [{signature: []}]
      responses:
        "200":
          description: as for `POST /setup`
          content:
            application/json: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /pgregent/original-settings:
    post:
      tags: [signed]
      summary: read the named parameters and access rules with their secrets, for `pgregent equalize`; changes nothing
      security: [{signature: []}]
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                names: {type: array, items: {type: string}, description: "parameters in lower case, pg_hba or pg_ident"}
                of_upstream: {type: boolean, description: "read the upstream of this standby cluster instead"}
      responses:
        "200":
          description: the values; internal to pgregent
          content:
            application/json: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /pgregent/upstream-readiness:
    post:
      tags: [signed]
      summary: describe this member of a standby cluster and, on its leader, the upstream and the lag; changes nothing
      security: [{signature: []}]
      responses:
        "200":
          description: the settings, access rules and logical slots, without secrets; internal to pgregent
          content:
            application/json: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /pgregent/keep-role:
    post:
      tags: [signed]
      summary: keep the primary's role if its agent is stopped within a minute; sent by the chart's update
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [term, started_at]
              properties:
                term: {type: integer, description: the current term}
                started_at: {type: string, description: "the `started_at` in /pgregent/status"}
      responses:
        "202": {description: "after such a stop, the standbys wait for `primary_start_timeout`"}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/running-work:
    post:
      tags: [signed]
      summary: as `POST /running-work`
      security: [{signature: []}]
      responses:
        "200":
          description: as for `POST /running-work`
          content:
            application/json: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
  /pgregent/unlogged-tables:
    post:
      tags: [signed]
      summary: as `POST /unlogged-tables`
      security: [{signature: []}]
      responses:
        "200":
          description: as for `POST /unlogged-tables`
          content:
            application/json: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
  /pgregent/warmup:
    post:
      tags: [signed]
      summary: as `POST /warmup`, or read a part of the map of cached blocks; internal to pgregent
      security: [{signature: []}]
      responses:
        "200": {description: "the progress, or the part"}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/prove-key:
    post:
      tags: [signed]
      summary: ask for a signature with this member's own key; internal to pgregent
      security: [{signature: []}]
      responses:
        "200": {description: the signature}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
  /pgregent/has-password:
    post:
      tags: [signed]
      summary: ask whether this member's configuration has a role's new password; internal to pgregent
      security: [{signature: []}]
      responses:
        "204": {description: it has}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {description: it has another one}
  /pgregent/report:
    post:
      tags: [signed]
      summary: this member's configuration, state and logs, its clock, or where a text has its secrets, for `pgregent report`
      security: [{signature: []}]
      responses:
        "200":
          description: the member's part of the report, its time, or positions in the text; internal to pgregent
          content:
            application/json: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /pgregent/regular-facts:
    post:
      tags: [signed]
      summary: this member's facts and last probes, for the agents' regular checks
      security: [{signature: []}]
      responses:
        "200":
          description: the facts; internal to pgregent
          content:
            application/json: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
  /pgregent/probes:
    post:
      tags: [signed]
      summary: try a start and logins for `pgregent doctor` on this member; changes nothing
      security: [{signature: []}]
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                only_logins: {type: boolean, description: try only the logins}
      responses:
        "200":
          description: the results; internal to pgregent
          content:
            application/json: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
  /pgregent/backup:
    post:
      tags: [signed]
      summary: start or poll a job of `pgregent backup` on this member
      security: [{signature: []}]
      responses:
        "200":
          description: the current step, or the result; internal to pgregent
          content:
            application/json: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /pgregent/restore:
    post:
      tags: [signed]
      summary: start or poll a step of `pgregent restore` on this member
      security: [{signature: []}]
      responses:
        "200":
          description: the current step, or the result; internal to pgregent
          content:
            application/json: {schema: {type: object}}
        "202":
          description: accepted; the answer to a cut-over has the `id` of its operation in /pgregent/status
          content:
            application/json: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /pgregent/upgrade-check:
    post:
      tags: [signed]
      summary: start or poll the checks of `pgregent upgrade` on this member
      security: [{signature: []}]
      responses:
        "200":
          description: the current step, or the report; internal to pgregent
          content:
            application/json: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/upgrade:
    post:
      tags: [signed]
      summary: start, abort or finish a major upgrade on the primary, roll it back on the kept member, cancel its check, or record stale indexes
      security: [{signature: []}]
      responses:
        "202":
          description: accepted; the answer to a start or a rollback has the `id` of its operation in /pgregent/status
          content:
            application/json: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/upgrade-files:
    post:
      tags: [signed]
      summary: fetch a part of the new catalogs from the primary, during a major upgrade
      security: [{signature: []}]
      responses:
        "200":
          description: a signed chunk; empty at the end
          content:
            application/octet-stream: {schema: {type: string, format: binary}}
        "202":
          description: pg_upgrade is still running
          content:
            application/json: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/bin-dir:
    post:
      tags: [signed]
      summary: use another minor version from the next start of PostgreSQL on
      security: [{signature: []}]
      responses:
        "202":
          description: stored
          content:
            application/json: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/accept-loss:
    post:
      tags: [signed]
      summary: promote this standby although it may be missing commits
      description: >-
        The operator guarantees that the missing members are stopped. `loss` in /pgregent/status says which commits may be lost.
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [seq, missing]
              properties:
                seq: {type: integer, description: "the register's `seq` in /pgregent/status"}
                missing: {type: array, items: {type: string}, description: "the names in `loss.missing` in /pgregent/status"}
      responses:
        "202": {$ref: "#/components/responses/Started"}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/remove:
    post:
      tags: [signed]
      summary: remove a stopped member from the cluster; send this to the primary
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [name, beat]
              properties:
                name: {type: string}
                beat: {type: integer, description: "the member's `beat` in /pgregent/status"}
      responses:
        "202": {$ref: "#/components/responses/Started"}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/restore-dcs:
    post:
      tags: [signed]
      summary: restore the register after the DCS has lost its data
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [seq]
              properties:
                seq: {type: integer, description: "the register's `seq` in this member's /pgregent/status"}
      responses:
        "202": {description: the operation has started}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/wal:
    post:
      tags: [signed]
      summary: read part of a WAL segment while PostgreSQL is stopped or sealed; standbys fetch missing WAL this way
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [number, start, end]
              properties:
                number: {type: integer, description: "the segment's number: its first byte's LSN divided by wal_segment_size"}
                start: {type: integer, description: "the part's first byte in the segment"}
                end: {type: integer, description: "the offset after the part's last byte; a part is at most 16 MB"}
      responses:
        "200":
          description: the bytes; the headers Pgregent-Timeline and Pgregent-MAC have the segment's timeline and a signature
          content:
            application/octet-stream:
              schema: {type: string, format: binary}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
components:
  securitySchemes:
    basic:
      type: http
      scheme: basic
      description: >-
        Needed if restapi.authentication is set. If restapi.allowlist and restapi.verify_client are not set either, only
        the members' hosts may make changes.
    signature:
      type: apiKey
      in: header
      name: Pgregent-MAC
      description: a MAC over path and body, made with the cluster's key
  parameters:
    lag:
      name: lag
      in: query
      description: the maximum lag, in bytes or with the unit B, kB, MB, GB or TB
      schema: {type: string}
      example: 16kB
    replication_state:
      name: replication_state
      in: query
      schema: {type: string, enum: [streaming, in archive recovery]}
    mode:
      name: mode
      in: query
      description: "which lag counts: that of replayed WAL (apply), or that of received WAL (write)"
      schema: {type: string, enum: [apply, write], default: apply}
  requestBodies:
    Configuration:
      required: true
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Configuration"}
  responses:
    Member:
      description: this member
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Member"}
    Configuration:
      description: the dynamic configuration
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Configuration"}
    Started:
      description: the operation has started
      content:
        application/json:
          schema:
            type: object
            properties:
              id: {type: string, description: "its ID in `operations` of this agent's /pgregent/status"}
    Text:
      description: a message
      headers:
        Pgregent-Code: {schema: {$ref: "#/components/schemas/Code"}}
      content:
        text/plain: {schema: {type: string}}
    Error:
      description: a message
      content:
        application/json:
          schema:
            type: object
            required: [error]
            properties:
              error: {type: string}
              code: {$ref: "#/components/schemas/Code"}
    Unauthorized:
      description: user and password are missing or wrong
      headers:
        WWW-Authenticate: {schema: {type: string}}
      content:
        text/plain: {schema: {type: string}}
    Forbidden:
      description: the address is not allowed, the request is cross-origin, or a client certificate is missing
      headers:
        Pgregent-Code: {schema: {$ref: "#/components/schemas/Code"}}
      content:
        text/plain: {schema: {type: string}}
  schemas:
    Situation:
      type: object
      description: >-
        What the operator has confirmed for a restart or a reinitialization. The agent refuses with `state_changed` if its role or
        the term has changed since.
      required: [term, role]
      properties:
        term: {type: integer}
        role: {type: string, enum: [primary, standby_leader, standby]}
    Code:
      type: string
      description: >-
        The cause of a refusal. Unlike the message, it is the same in all releases. It is absent if the status or the
        input that the message names is the cause.
      example: state_changed
    Configuration:
      type: object
      description: "Patroni's dynamic configuration; docs/configuration.md has its keys under bootstrap.dcs"
      additionalProperties: true
      minProperties: 1
    Reasons:
      type: object
      description: parameters that need a restart of PostgreSQL
      additionalProperties:
        type: object
        required: [old_value, new_value]
        properties:
          old_value: {type: string}
          new_value: {type: string}
    Member:
      type: object
      required: [state, role, patroni, pgregent]
      properties:
        state: {type: string}
        role: {type: string, enum: [primary, replica, standby_leader, demoted, uninitialized]}
        xlog: {type: object}
        timeline: {type: integer}
        replication_state: {type: string}
        replication: {type: array, items: {type: object}}
        sync_standby: {type: boolean}
        quorum_standby: {type: boolean}
        cluster_unlocked: {type: boolean}
        failsafe_mode_is_active: {type: boolean}
        dcs_last_seen: {type: integer, description: seconds since the epoch}
        tags: {type: object}
        site: {type: string}
        pending_restart: {type: boolean}
        pending_restart_reason: {$ref: "#/components/schemas/Reasons"}
        scheduled_restart: {type: object, description: "the restart's time as `schedule`, and its conditions"}
        database_system_identifier: {type: string}
        patroni:
          type: object
          properties:
            version: {type: string}
            scope: {type: string}
            name: {type: string}
        pgregent:
          type: object
          properties:
            version: {type: string, description: the pgregent version of this agent}
    ClusterMember:
      type: object
      required: [name, role, state, api_url, host, port]
      properties:
        name: {type: string}
        role: {type: string, enum: [leader, standby_leader, sync_standby, quorum_standby, replica]}
        state: {type: string}
        api_url: {type: string}
        host: {type: string}
        port: {type: integer}
        pgregent_version: {type: string, description: "the version of the member's agent; absent if that agent does not respond"}
        timeline: {type: integer}
        tags: {type: object}
        site: {type: string}
        pending_restart: {type: boolean}
        pending_restart_reason: {$ref: "#/components/schemas/Reasons"}
        scheduled_restart: {type: object, description: "the restart's time as `schedule`, and its conditions"}
        receive_lsn: {type: string}
        receive_lag: {description: "bytes, or \"unknown\""}
        replay_lsn: {type: string}
        replay_lag: {description: "bytes, or \"unknown\""}
        lsn: {type: string}
        lag: {description: "bytes, or \"unknown\""}
