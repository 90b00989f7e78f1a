openapi: 3.0.3
info:
  title: pgregent's REST API
  version: "1"
  description: >-
    Patroni's endpoints, names and status codes, answered by every agent on its one port. See rest-api.md. HEAD and
    OPTIONS answer as GET does, without a body, and a slash at the end of a path changes nothing.
  license: {name: MIT, url: "https://opensource.org/license/mit"}
servers:
  - url: http://localhost:8008
security: []
tags:
  - {name: checks, description: "200 if the condition holds at this moment, else 503"}
  - {name: documents, description: what this member knows}
  - {name: page, description: the web page}
  - {name: configuration, description: the dynamic configuration}
  - {name: actions, description: what an operator asks for}
  - {name: signed, description: "requests of pgregent's own commands, signed with the cluster's key"}
paths:
  /:
    get:
      tags: [checks]
      summary: "it may take writes"
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "503": {$ref: "#/components/responses/Member"}
  /async:
    get:
      tags: [checks]
      summary: "a standby that commits do not wait for"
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
      summary: "as /async"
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
      summary: "PostgreSQL runs"
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "503": {$ref: "#/components/responses/Member"}
  /leader:
    get:
      tags: [checks]
      summary: "it may take writes"
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "503": {$ref: "#/components/responses/Member"}
  /master:
    get:
      tags: [checks]
      summary: "it may take writes"
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "503": {$ref: "#/components/responses/Member"}
  /primary:
    get:
      tags: [checks]
      summary: "it may take writes"
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "503": {$ref: "#/components/responses/Member"}
  /quorum:
    get:
      tags: [checks]
      summary: "a standby that commits wait for (synchronous_mode quorum)"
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
      summary: "a standby runs here, or it may take writes"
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
      summary: "as /quorum, or it may take writes"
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
      summary: "as /sync, or it may take writes"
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
      summary: "as /sync, or it may take writes"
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
      summary: "it may take writes"
      responses:
        "200": {$ref: "#/components/responses/Member"}
        "503": {$ref: "#/components/responses/Member"}
  /replica:
    get:
      tags: [checks]
      summary: "a standby of this cluster runs here"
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
      summary: "a standby that commits wait for (synchronous_mode on)"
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
      summary: "as /sync"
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
      summary: the agent's loop runs
      responses:
        "200": {description: the loop runs}
        "503": {description: the loop does not run}
  /readiness:
    get:
      tags: [checks]
      summary: it may take writes, or streams and is not too far behind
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
      summary: every member that is known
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
      summary: each timeline that ended
      responses:
        "200":
          description: the timelines, the oldest first
          content:
            application/json:
              schema:
                type: array
                items:
                  type: array
                  description: timeline that ended, LSN (bytes), why, when (ISO 8601), new primary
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
      responses:
        "200":
          description: >-
            the cluster as this member sees it. `v` is the version of this format, and `version` the
            pgregent version of this agent (absent in 0.1.0). Each of `members` has `problems`, a
            list of `kind` and `text`; monitoring.md explains the kinds
          content:
            application/json: {schema: {type: object}}
  /pgregent/events:
    get:
      tags: [documents]
      summary: what this member did last
      responses:
        "200":
          description: the newest `events`, the oldest of them first; monitoring.md explains them
          content:
            application/json: {schema: {type: object}}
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
      summary: a script, style or picture of the page
      parameters:
        - {name: file, in: path, required: true, schema: {type: string}}
      responses:
        "200": {description: the file}
        "404": {$ref: "#/components/responses/Error"}
  /ui/stream:
    get:
      tags: [page]
      summary: what the page shows, as server-sent events
      description: For the page alone, whose release is the agent's. Only GET.
      responses:
        "200":
          description: events until the client leaves
          content:
            text/event-stream: {schema: {type: string}}
        "503": {$ref: "#/components/responses/Error"}
  /ui/restart:
    post:
      tags: [page]
      summary: restart a member's PostgreSQL
      description: For the page alone. The agent that serves the page asks the member's agent.
      security: [{basic: []}, {}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [member]
              properties:
                member: {type: string}
      responses:
        "202": {description: the member's agent has begun the work}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
        "415": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /ui/reinitialize:
    post:
      tags: [page]
      summary: give a standby a new copy of the data
      description: For the page alone. The agent that serves the page asks the member's agent.
      security: [{basic: []}, {}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [member]
              properties:
                member: {type: string}
      responses:
        "202": {description: the member's agent has begun the work}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
        "415": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /config:
    get:
      tags: [configuration]
      summary: what is in force
      responses:
        "200": {$ref: "#/components/responses/Configuration"}
    patch:
      tags: [configuration]
      summary: lay the body over it (JSON Merge Patch, null removes)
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
      summary: put the body in its place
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
      summary: another primary, planned
      security: [{basic: []}, {}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [leader]
              properties:
                leader: {type: string, description: "the present primary; the request is refused if that is another member"}
                candidate: {type: string, description: the standby to promote}
                member: {type: string, description: older name of `candidate`}
                scheduled_at: {type: string, format: date-time, description: "when to begin, instead of now"}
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
      summary: withdraw the scheduled switchover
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
      summary: this primary, which the present one makes way for
      security: [{basic: []}, {}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [candidate]
              properties:
                leader: {type: string, description: "the present primary; the request is refused if that is another member"}
                candidate: {type: string, description: the standby to promote}
                member: {type: string, description: older name of `candidate`}
                scheduled_at: {type: string, description: "refused: only a switchover can be scheduled"}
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
      summary: have the agent read its file again
      security: [{basic: []}, {}]
      responses:
        "202": {$ref: "#/components/responses/Text"}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
  /restart:
    post:
      tags: [actions]
      summary: restart this member's PostgreSQL, and wait for it
      security: [{basic: []}, {}]
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                role: {type: string, enum: [primary, replica, standby_leader]}
                postgres_version: {type: string, description: "only if PostgreSQL is older than this, as in 15.4"}
                restart_pending: {type: boolean, description: only if parameters wait for a restart}
                timeout: {description: "how long the answer may take: a number of seconds, or a text as in 1min"}
                schedule: {type: string, format: date-time, description: "when to restart it, instead of now"}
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
      summary: withdraw the scheduled restart
      security: [{basic: []}, {}]
      responses:
        "200": {$ref: "#/components/responses/Text"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/Text"}
  /reinitialize:
    post:
      tags: [actions]
      summary: reinitialize this standby from a new copy of the data, and wait until that has begun
      security: [{basic: []}, {}]
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                force: {type: boolean, description: accepted without effect}
                from_leader: {type: boolean, description: "copy the primary with pg_basebackup, whatever clonefrom and create_replica_methods say"}
      responses:
        "200": {$ref: "#/components/responses/Text"}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Text"}
  /pgregent/restart:
    post:
      tags: [signed]
      summary: begin a restart of this member's PostgreSQL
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
      responses:
        "202": {description: the agent has begun the work}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/drill:
    post:
      tags: [signed]
      summary: kill or freeze this member's processes, if its file has `pgregent.drill`
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [fault, started_at]
              properties:
                fault: {type: string, enum: [agent, postgres, node, freeze]}
                started_at: {type: string, description: "this member's `started_at` in /pgregent/status"}
      responses:
        "202": {description: the fault strikes after 0.1 s}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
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
      responses:
        "202": {description: it is scheduled}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /pgregent/reinitialize:
    post:
      tags: [signed]
      summary: begin to reinitialize this standby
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
      responses:
        "202": {description: the agent has begun the work}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/switchover:
    post:
      tags: [signed]
      summary: begin a switchover
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [term, candidate]
              properties:
                term: {type: integer, description: "the present `term` in /pgregent/status"}
                candidate: {type: string, description: "the standby to promote; empty: the one with the most WAL"}
      responses:
        "202": {description: the agent has begun the work}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/show-config:
    post:
      tags: [signed]
      summary: the dynamic configuration as it is stored, with its version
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
  /pgregent/edit-config:
    post:
      tags: [signed]
      summary: put another dynamic configuration in the place of that version
      security: [{signature: []}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [config, version]
              properties:
                config: {type: object, description: the whole new configuration}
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
      summary: read this member's own file again
      security: [{signature: []}]
      responses:
        "200":
          description: "`remarks`: warnings, and changed keys that need a restart of the agent"
          content:
            application/json: {schema: {type: object}}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "422": {$ref: "#/components/responses/Error"}
        "503": {$ref: "#/components/responses/Error"}
  /pgregent/accept-loss:
    post:
      tags: [signed]
      summary: make this standby the primary though it lacks commits
      description: >-
        The operator vouches that the missing members are stopped. `loss` in /pgregent/status says which commits may be lost.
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
        "202": {description: the agent has begun the work}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/remove:
    post:
      tags: [signed]
      summary: take a member that is stopped out of the cluster; only the primary does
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
        "202": {description: the agent has begun the work}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/restore-dcs:
    post:
      tags: [signed]
      summary: write the register of an emptied DCS again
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
        "202": {description: the agent has begun the work}
        "400": {$ref: "#/components/responses/Error"}
        "401": {$ref: "#/components/responses/Error"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/Error"}
        "409": {$ref: "#/components/responses/Error"}
  /pgregent/wal:
    post:
      tags: [signed]
      summary: a part of a WAL segment of this member, whose PostgreSQL has stopped; standbys complete their logs with it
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
                end: {type: integer, description: "the byte behind the part, which has at most 16 MB"}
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
        the members' own hosts may change something.
    signature:
      type: apiKey
      in: header
      name: Pgregent-MAC
      description: a MAC over path and body, made with the cluster's key
  parameters:
    lag:
      name: lag
      in: query
      description: how far the standby may be behind at most, in bytes, or with B, kB, MB, GB or TB
      schema: {type: string}
      example: 16kB
    replication_state:
      name: replication_state
      in: query
      schema: {type: string, enum: [streaming]}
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
    Text:
      description: one sentence
      content:
        text/plain: {schema: {type: string}}
    Error:
      description: one sentence
      content:
        application/json:
          schema:
            type: object
            required: [error]
            properties:
              error: {type: string}
    Unauthorized:
      description: user and password are missing or wrong
      headers:
        WWW-Authenticate: {schema: {type: string}}
      content:
        text/plain: {schema: {type: string}}
    Forbidden:
      description: refused from this address, for a page of another origin, or without a client certificate
      content:
        text/plain: {schema: {type: string}}
  schemas:
    Configuration:
      type: object
      description: "Patroni's dynamic configuration; docs/configuration.md has its keys under bootstrap.dcs"
      additionalProperties: true
      minProperties: 1
    Reasons:
      type: object
      description: parameters that wait for a restart of PostgreSQL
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
        role: {type: string, enum: [primary, replica, demoted, uninitialized]}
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
        pending_restart: {type: boolean}
        pending_restart_reason: {$ref: "#/components/schemas/Reasons"}
        scheduled_restart: {type: object, description: "its time as `schedule`, and its conditions"}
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
        role: {type: string, enum: [leader, sync_standby, quorum_standby, replica]}
        state: {type: string}
        api_url: {type: string}
        host: {type: string}
        port: {type: integer}
        pgregent_version: {type: string, description: "the version of the member's agent; absent if that agent does not respond"}
        timeline: {type: integer}
        tags: {type: object}
        pending_restart: {type: boolean}
        pending_restart_reason: {$ref: "#/components/schemas/Reasons"}
        scheduled_restart: {type: object, description: "its time as `schedule`, and its conditions"}
        receive_lsn: {type: string}
        receive_lag: {description: "bytes, or \"unknown\""}
        replay_lsn: {type: string}
        replay_lag: {description: "bytes, or \"unknown\""}
        lsn: {type: string}
        lag: {description: "bytes, or \"unknown\""}
