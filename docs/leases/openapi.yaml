openapi: 3.1.0
info:
  title: Holdfast
  version: 1.0.0-rc.4
  description: |
    Leases over plain HTTPS. Each controller serves the whole API. Trust the cluster's CA, `ca.pem`.

    Only the response to a claim or an extension permits work. Stop it at *time of the request + 0.99 × `expires-in-ms` − 250 ms*,
    unless you have extended the lease. Read `docs/leases/api.md` before you hold leases with a generated client.

    Lengths of strings are limited in bytes of UTF-8. A field with the value `null` counts as missing. Responses can get further fields.
    Any request can also get status 405 or 431, for a wrong method or too large headers.
servers:
  - url: /
security:
  - bearer: []
  - basic: []

paths:
  /lease/claim:
    post:
      operationId: claim
      summary: Claim a lease
      description: >-
        Grants a free lease, or extends it if this holder and instance have it already. Send either `duration-ms` or `session: true`.
        The holder, the instance and the value can have 510 bytes together.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [lease, holder]
              properties:
                lease: {$ref: "#/components/schemas/Name"}
                namespace: {$ref: "#/components/schemas/Namespace"}
                model: {$ref: "#/components/schemas/Model"}
                holder: {$ref: "#/components/schemas/Holder"}
                instance: {$ref: "#/components/schemas/Instance"}
                value: {$ref: "#/components/schemas/Value"}
                duration-ms: {type: [integer, "null"], minimum: 2000, maximum: 86400000, examples: [30000]}
                session: {type: [boolean, "null"], description: "The lease lasts as long as the session of the instance, which is then required."}
                priority: {type: [integer, "null"], minimum: 0, maximum: 100, description: "If the lease is held, the caller becomes a candidate."}
                hand-over: {type: [boolean, "null"], description: "A holder with a lower priority cannot extend the lease. Requires a priority above 0."}
                token:
                  $ref: "#/components/schemas/Token"
                  description: >-
                    The token of the current holder. The claim has no effect if that tenure has ended. When it ends later, the
                    candidacy is shortened to 4 s. Requires `priority` and `duration-ms`.
                operation-id: {$ref: "#/components/schemas/OperationID"}
                not-after-ms: {$ref: "#/components/schemas/NotAfter"}
                timeout-ms: {$ref: "#/components/schemas/Timeout"}
      responses:
        "200":
          description: The caller holds the lease for `expires-in-ms`, which can be 0 for a repeated operation.
          content: {application/json: {schema: {$ref: "#/components/schemas/Grant"}}}
        "409":
          description: Another holder has the lease, or it is being revoked.
          content: {application/json: {schema: {$ref: "#/components/schemas/Result"}}}
        "400": {$ref: "#/components/responses/Invalid"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/NoModel"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Unknown"}

  /lease/extend:
    post:
      operationId: extend
      summary: Extend a lease
      description: >-
        Send this after `next-renewal-in-ms` at the latest. An extension never shortens a lease.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [lease, holder, duration-ms]
              properties:
                lease: {$ref: "#/components/schemas/Name"}
                namespace: {$ref: "#/components/schemas/Namespace"}
                model: {$ref: "#/components/schemas/Model"}
                holder: {$ref: "#/components/schemas/Holder"}
                instance: {$ref: "#/components/schemas/Instance"}
                token: {$ref: "#/components/schemas/Token"}
                duration-ms: {type: integer, minimum: 2000, maximum: 86400000, examples: [30000]}
                operation-id: {$ref: "#/components/schemas/OperationID"}
                not-after-ms: {$ref: "#/components/schemas/NotAfter"}
                timeout-ms: {$ref: "#/components/schemas/Timeout"}
      responses:
        "200":
          description: The caller holds the lease for `expires-in-ms`, which can be 0 for a repeated operation.
          content: {application/json: {schema: {$ref: "#/components/schemas/Grant"}}}
        "409":
          description: The caller has lost the lease, or it is being revoked.
          content: {application/json: {schema: {$ref: "#/components/schemas/Result"}}}
        "400": {$ref: "#/components/responses/Invalid"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/NoModel"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Unknown"}

  /lease/revoke:
    post:
      operationId: revoke
      summary: Release a lease, or withdraw a candidacy
      description: >-
        Only operators can omit `holder`. The lease then expires when its granted time has passed.
        The same happens if `instance` lacks its private part.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [lease]
              properties:
                lease: {$ref: "#/components/schemas/Name"}
                namespace: {$ref: "#/components/schemas/Namespace"}
                model: {$ref: "#/components/schemas/Model"}
                holder: {$ref: "#/components/schemas/OptionalName"}
                instance: {$ref: "#/components/schemas/Instance"}
                token: {$ref: "#/components/schemas/Token"}
                force: {type: [boolean, "null"], description: "Free the lease now, although its holder may still use it."}
                operation-id: {$ref: "#/components/schemas/OperationID"}
                not-after-ms: {$ref: "#/components/schemas/NotAfter"}
                timeout-ms: {$ref: "#/components/schemas/Timeout"}
      responses:
        "200":
          description: The lease was released or revoked.
          content: {application/json: {schema: {$ref: "#/components/schemas/Result"}}}
        "409":
          description: This holder does not have the lease.
          content: {application/json: {schema: {$ref: "#/components/schemas/Result"}}}
        "400": {$ref: "#/components/responses/Invalid"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/NoModel"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Unknown"}

  /lease/pin:
    post:
      operationId: pin
      summary: Keep a lease from expiring
      description: >-
        Requires the role `operator`.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [lease]
              properties:
                lease: {$ref: "#/components/schemas/Name"}
                namespace: {$ref: "#/components/schemas/Namespace"}
                model: {$ref: "#/components/schemas/Model"}
                entity: {$ref: "#/components/schemas/OptionalName"}
                operation-id: {$ref: "#/components/schemas/OperationID"}
                not-after-ms: {$ref: "#/components/schemas/NotAfter"}
                timeout-ms: {$ref: "#/components/schemas/Timeout"}
      responses:
        "200":
          description: The lease is pinned.
          content: {application/json: {schema: {$ref: "#/components/schemas/Result"}}}
        "400": {$ref: "#/components/responses/Invalid"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/NoModel"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Unknown"}

  /lease/unpin:
    post:
      operationId: unpin
      summary: Remove a pin
      description: >-
        Requires the role `operator`.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [lease]
              properties:
                lease: {$ref: "#/components/schemas/Name"}
                namespace: {$ref: "#/components/schemas/Namespace"}
                model: {$ref: "#/components/schemas/Model"}
                entity: {$ref: "#/components/schemas/OptionalName"}
                force: {type: [boolean, "null"], description: "Remove the pins of all entities."}
                operation-id: {$ref: "#/components/schemas/OperationID"}
                not-after-ms: {$ref: "#/components/schemas/NotAfter"}
                timeout-ms: {$ref: "#/components/schemas/Timeout"}
      responses:
        "200":
          description: The pin was removed.
          content: {application/json: {schema: {$ref: "#/components/schemas/Result"}}}
        "400": {$ref: "#/components/responses/Invalid"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/NoModel"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Unknown"}

  /lease/resolve:
    post:
      operationId: resolve
      summary: Find out the outcome of an earlier operation
      description: >-
        If the operation has not been applied yet, it never will be.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [lease, operation-id, not-after-ms]
              properties:
                lease: {$ref: "#/components/schemas/Name"}
                namespace: {$ref: "#/components/schemas/Namespace"}
                model: {$ref: "#/components/schemas/Model"}
                operation-id: {type: string, pattern: "^[0-9a-fA-F]{32}$"}
                not-after-ms: {type: integer, format: int64, minimum: 1, maximum: 9007199254740991}
                timeout-ms: {$ref: "#/components/schemas/Timeout"}
      responses:
        "200":
          description: The operation has succeeded.
          content: {application/json: {schema: {$ref: "#/components/schemas/Result"}}}
        "409":
          description: The operation has not succeeded.
          content: {application/json: {schema: {$ref: "#/components/schemas/Result"}}}
        "400": {$ref: "#/components/responses/Invalid"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/NoModel"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Unknown"}

  /lease/check:
    post:
      operationId: check
      summary: Read a lease
      description: >-
        The response includes all changes that were complete before the request.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [lease]
              properties:
                lease: {$ref: "#/components/schemas/Name"}
                namespace: {$ref: "#/components/schemas/Namespace"}
                model: {$ref: "#/components/schemas/Model"}
                holder: {$ref: "#/components/schemas/OptionalName"}
                instance: {$ref: "#/components/schemas/OptionalName"}
                token: {type: [integer, "null"], format: int64, minimum: 0, maximum: 9007199254740991}
                timeout-ms: {$ref: "#/components/schemas/Timeout"}
      responses:
        "200":
          description: The state of the lease.
          content: {application/json: {schema: {$ref: "#/components/schemas/Check"}}}
        "409":
          description: The lease does not have the given holder, instance or token.
          content: {application/json: {schema: {$ref: "#/components/schemas/Check"}}}
        "400": {$ref: "#/components/responses/Invalid"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/NoModel"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /lease/wait:
    post:
      operationId: wait
      summary: Wait for a lease
      description: >-
        Returns `free` when the lease is free. With `holder`, it also returns `granted` when this candidate has the lease.
        With `token` instead, it also returns `changed` when a later tenure has begun.
        Add `revoking` to the token to get `changed` also after an ordinary revocation or a request for a handover.
        No outcome permits work: only a following claim or extension gives a safe time.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [lease]
              properties:
                lease: {$ref: "#/components/schemas/Name"}
                namespace: {$ref: "#/components/schemas/Namespace"}
                model: {$ref: "#/components/schemas/Model"}
                holder: {$ref: "#/components/schemas/OptionalName"}
                instance: {$ref: "#/components/schemas/Instance"}
                token: {$ref: "#/components/schemas/Token"}
                revoking: {type: boolean}
                timeout-ms: {$ref: "#/components/schemas/LongTimeout"}
      responses:
        "200":
          description: The event has happened.
          content: {application/json: {schema: {$ref: "#/components/schemas/Wait"}}}
        "409":
          description: The timeout has passed, or a controller was added during a wait with a holder or a token. The outcome is `held`.
          content: {application/json: {schema: {$ref: "#/components/schemas/Wait"}}}
        "400": {$ref: "#/components/responses/Invalid"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/NoModel"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /lease/list:
    post:
      operationId: list
      summary: List the leases that are held or pinned
      description: >-
        Without `namespace`, lists all namespaces. If `more` is true, pass the last lease as `after`.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                namespace: {$ref: "#/components/schemas/Namespace"}
                model: {$ref: "#/components/schemas/Model"}
                prefix: {$ref: "#/components/schemas/Prefix"}
                limit: {$ref: "#/components/schemas/Limit"}
                search: {$ref: "#/components/schemas/Prefix", maxLength: 64, description: "A part of the name, holder or instance."}
                after: {$ref: "#/components/schemas/After"}
                timeout-ms: {$ref: "#/components/schemas/Timeout"}
      responses:
        "200":
          description: One page.
          content: {application/json: {schema: {$ref: "#/components/schemas/List"}}}
        "400": {$ref: "#/components/responses/Invalid"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/NoModel"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /lease/watch:
    post:
      operationId: watch
      summary: Wait for changes of holders
      description: >-
        Returns the changes after a cursor, or waits for the first one, for at most a minute. Without `namespace`, watches all namespaces.
        Cursors come from `check`, `list` and `watch`, and are valid on all controllers.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                namespace: {$ref: "#/components/schemas/Namespace"}
                model: {$ref: "#/components/schemas/Model"}
                prefix: {$ref: "#/components/schemas/Prefix"}
                limit: {$ref: "#/components/schemas/Limit"}
                after: {type: [string, "null"], pattern: "^[0-9]{1,20}[.][0-9]{1,10}$"}
                timeout-ms: {$ref: "#/components/schemas/LongTimeout"}
      responses:
        "200":
          description: The changes. There are none after a timeout.
          content: {application/json: {schema: {$ref: "#/components/schemas/Changes"}}}
        "400": {$ref: "#/components/responses/Invalid"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/NoModel"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /lease/history:
    post:
      operationId: history
      summary: Read the latest tenures of a lease
      description: >-
        The oldest tenure is first. Dates are in milliseconds since 1970.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [lease]
              properties:
                lease: {$ref: "#/components/schemas/Name"}
                namespace: {$ref: "#/components/schemas/Namespace"}
                model: {$ref: "#/components/schemas/Model"}
                timeout-ms: {$ref: "#/components/schemas/Timeout"}
      responses:
        "200":
          description: The tenures.
          content: {application/json: {schema: {$ref: "#/components/schemas/History"}}}
        "400": {$ref: "#/components/responses/Invalid"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/NoModel"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Refused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /status:
    get:
      operationId: status
      summary: Read the state of the cluster
      responses:
        "200":
          description: This controller's view of the cluster.
          content: {application/json: {schema: {$ref: "#/components/schemas/Status"}}}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "503": {$ref: "#/components/responses/Unavailable"}

components:
  securitySchemes:
    bearer: {type: http, scheme: bearer, description: The token of an account. No other account may have the same token.}
    basic: {type: http, scheme: basic, description: The name of an account and its token. Required if several accounts have the same token.}

  responses:
    Invalid:
      description: The request is invalid. The message names the rule.
      content: {application/json: {schema: {$ref: "#/components/schemas/Failure"}}, text/plain: {schema: {type: string}}}
    Unauthorized:
      description: The credentials are missing or wrong.
      content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
    Forbidden:
      description: The role does not permit the request, or a web page has sent it.
      content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
    NoModel:
      description: The account has no such model.
      content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}
    TooLarge:
      description: The body is too large.
      content: {text/plain: {schema: {type: string}}}
    Refused:
      description: The cluster is overloaded, or the account has reached its quota.
      headers: {Retry-After: {schema: {type: integer}}}
      content: {application/json: {schema: {$ref: "#/components/schemas/Failure"}}}
    Unavailable:
      description: This request has changed nothing. Try again, or try another controller. After `expired`, use a new operation id and limit.
        The reason `closed` means that the cluster grants nothing until it is open.
      headers: {Retry-After: {schema: {type: integer}}}
      content: {application/json: {schema: {$ref: "#/components/schemas/Failure"}}, text/plain: {schema: {type: string}}}
    Unknown:
      description: The operation may have been applied. Repeat or resolve it with the same `operation-id` and `not-after-ms`.
      content: {application/json: {schema: {$ref: "#/components/schemas/Result"}}}

  schemas:
    # Fields of requests. Strings contain no control characters.
    Prefix: {type: [string, "null"], maxLength: 512, pattern: '^[^\x00-\x1f\x7f-\x9f]*$'}
    OptionalName: {type: [string, "null"], minLength: 1, maxLength: 512, pattern: '^[^\x00-\x1f\x7f-\x9f]*$'}
    Name: {type: string, minLength: 1, maxLength: 512, pattern: '^[^\x00-\x1f\x7f-\x9f]*$'}
    Namespace:
      $ref: "#/components/schemas/OptionalName"
      description: The default is `lease`, except for lists and watches.
    Model:
      $ref: "#/components/schemas/OptionalName"
      description: A name or UUID. The default is the account's first model.
    Holder:
      $ref: "#/components/schemas/Name"
      description: For the user `alice`, this is `alice` or begins with `alice/`.
    Instance:
      $ref: "#/components/schemas/OptionalName"
      description: >-
        A new random string for each tenure. Without one, all programs with the same holder share the lease. Requires `holder`.
        An instance of the form `SHOWN.PRIVATE` has a private part of 32 characters, which the cluster never shows, and which a release needs.
        `SHOWN` is `@` and the first 12 characters of the private part's SHA-256 hash in base64url.
    Value:
      $ref: "#/components/schemas/OptionalName"
      description: A string that others can read. Only the first claim of a tenure sets it. Later ones with another value get the reason `value-unchanged`.
    Token: {type: [integer, "null"], format: int64, minimum: 1, maximum: 9007199254740991, description: The fencing token of a tenure.}
    OperationID:
      type: [string, "null"]
      pattern: "^[0-9a-fA-F]{32}$"
      description: A random id. An operation with the same id and `not-after-ms` is applied at most once. Another operation needs another id.
    NotAfter:
      type: [integer, "null"]
      format: int64
      minimum: 1
      maximum: 9007199254740991
      description: The global time after which the operation is not applied, at most 120,000 after the last `global-time-ms`. Requires `operation-id`.
    Timeout: {type: [integer, "null"], minimum: 1, maximum: 60000, default: 5000}
    LongTimeout: {type: [integer, "null"], minimum: 1, maximum: 3600000, description: "By default 5,000 for a wait, and 30,000 for a watch."}
    Limit: {type: [integer, "null"], minimum: 1, maximum: 10000, default: 1000}
    After:
      description: The last lease of the previous page. With `namespace`, its name is enough.
      anyOf:
        - {$ref: "#/components/schemas/OptionalName"}
        - type: object
          required: [lease]
          properties:
            lease: {$ref: "#/components/schemas/Name"}
            namespace: {$ref: "#/components/schemas/Namespace"}
            model: {$ref: "#/components/schemas/Model"}

    # Responses.
    Number: {type: integer, format: int64, minimum: 0}
    Tenure:
      type: object
      properties:
        holder: {type: string}
        instance: {type: string}
        value: {type: string}
        token: {$ref: "#/components/schemas/Number"}
    Lease:
      allOf:
        - {$ref: "#/components/schemas/Tenure"}
        - type: object
          required: [lease]
          properties:
            lease: {type: string}
            expires-in-ms: {$ref: "#/components/schemas/Number"}
            session-version: {$ref: "#/components/schemas/Number"}
            pinned: {type: boolean}
            revoking: {type: boolean, description: The lease cannot be extended any more.}
    Result:
      allOf:
        - {$ref: "#/components/schemas/Lease"}
        - type: object
          required: [outcome, operation-id]
          properties:
            outcome: {type: string, enum: [applied, held, never, refused, unknown]}
            reason: {type: string, examples: [not-held, revoking, value-unchanged, overloaded, closed]}
            message: {type: string}
            restored: {type: boolean, description: The token is from before a restore of the cluster.}
            next-renewal-in-ms: {$ref: "#/components/schemas/Number"}
            shared-renewal-in-ms: {$ref: "#/components/schemas/Number"}
            retry-after-ms: {$ref: "#/components/schemas/Number"}
            operation-id: {type: string}
            not-after-ms: {$ref: "#/components/schemas/Number"}
            global-time-ms: {$ref: "#/components/schemas/Number"}
    Grant:
      allOf:
        - {$ref: "#/components/schemas/Result"}
        - {type: object, required: [holder, token, expires-in-ms]}
    Check:
      allOf:
        - {$ref: "#/components/schemas/Lease"}
        - type: object
          required: [outcome, matches]
          properties:
            outcome: {type: string, enum: [held, free]}
            matches: {type: boolean}
            candidates: {$ref: "#/components/schemas/Number"}
            start-ms: {$ref: "#/components/schemas/Number"}
            first-candidates:
              type: array
              description: Up to ten candidates, in the order in which they would get the lease.
              items:
                type: object
                required: [holder, priority]
                properties:
                  holder: {type: string}
                  instance: {type: string}
                  value: {type: string}
                  priority: {type: integer}
            cursor: {type: string}
            global-time-ms: {$ref: "#/components/schemas/Number"}
    Wait:
      type: object
      required: [lease, outcome]
      properties:
        lease: {type: string}
        outcome: {type: string, enum: [free, granted, changed, held]}
        last-id: {$ref: "#/components/schemas/Number"}
        global-time-ms: {$ref: "#/components/schemas/Number"}
    List:
      type: object
      required: [leases, more]
      properties:
        leases:
          type: array
          items:
            allOf:
              - {$ref: "#/components/schemas/Lease"}
              - {type: object, required: [namespace, model], properties: {namespace: {type: string}, model: {type: string}}}
        more: {type: boolean}
        cursor: {type: string}
        global-time-ms: {$ref: "#/components/schemas/Number"}
    Changes:
      type: object
      required: [changes, cursor, gap]
      properties:
        changes:
          type: array
          items:
            allOf:
              - {$ref: "#/components/schemas/Tenure"}
              - type: object
                required: [kind, lease, namespace, cursor]
                properties:
                  kind: {type: string, enum: [claimed, expired, revoked]}
                  lease: {type: string}
                  namespace: {type: string}
                  cursor: {type: string}
        cursor: {type: string, description: Pass this as `after` in the next request.}
        gap: {type: boolean, description: Changes are missing. List the leases again.}
        global-time-ms: {$ref: "#/components/schemas/Number"}
    History:
      type: object
      required: [tenures]
      properties:
        tenures:
          type: array
          items:
            allOf:
              - {$ref: "#/components/schemas/Tenure"}
              - type: object
                properties:
                  start-ms: {$ref: "#/components/schemas/Number"}
                  end-ms: {$ref: "#/components/schemas/Number"}
                  reason: {type: string, enum: [expired, revoked]}
                  released: {type: boolean, description: The holder released the lease.}
        incomplete: {type: boolean, description: Earlier tenures may be missing.}
    Controller:
      type: object
      required: [id, address]
      properties:
        id: {$ref: "#/components/schemas/Number"}
        address: {type: string}
        peer-address: {type: string}
    Link:
      type: object
      required: [id, address, connected]
      properties:
        id: {$ref: "#/components/schemas/Number"}
        address: {type: string}
        connected: {type: boolean}
    Status:
      type: object
      required: [id, address, role, term, commit-index, applied-index, controllers, cluster-id, version]
      properties:
        id: {$ref: "#/components/schemas/Number"}
        address: {type: string}
        role: {type: string, examples: [leader, follower]}
        term: {$ref: "#/components/schemas/Number"}
        commit-index: {$ref: "#/components/schemas/Number"}
        applied-index: {$ref: "#/components/schemas/Number"}
        leader: {$ref: "#/components/schemas/Controller"}
        controllers: {type: array, items: {$ref: "#/components/schemas/Controller"}}
        cluster-id: {type: string}
        version: {type: string}
        problem: {type: string}
        closed: {type: string, description: Why the cluster grants nothing.}
        last-id: {$ref: "#/components/schemas/Number"}
        caught-up: {type: boolean}
        stable: {type: boolean}
        standbys: {type: array, items: {$ref: "#/components/schemas/Number"}}
        links: {type: array, items: {$ref: "#/components/schemas/Link"}}
        reports:
          type: array
          items:
            allOf:
              - {$ref: "#/components/schemas/Controller"}
              - type: object
                required: [reachable]
                properties:
                  reachable: {type: boolean}
                  caught-up: {type: [boolean, "null"]}
                  stable: {type: [boolean, "null"]}
                  links: {type: [array, "null"], items: {$ref: "#/components/schemas/Link"}}
                  role: {type: [string, "null"]}
                  term: {type: [integer, "null"], format: int64}
                  version: {type: [string, "null"]}
                  problem: {type: [string, "null"]}
    Error:
      type: object
      required: [error]
      properties:
        error:
          type: object
          required: [code, message]
          properties:
            code: {type: string}
            message: {type: string}
            info: {type: object, properties: {retry-after-ms: {$ref: "#/components/schemas/Number"}}}
        global-time-ms: {$ref: "#/components/schemas/Number"}
    Failure:
      oneOf: [{$ref: "#/components/schemas/Error"}, {$ref: "#/components/schemas/Result"}]
