/** The only supported signature algorithm. `EdDSA` is the name that JOSE uses for Ed25519 (RFC 8037 section 3.1). */
export const TOKEN_ALGORITHM = 'EdDSA'

/** The `typ` header of an access token. Checking this header prevents other signed data from being accepted as a token (RFC 9068 section 2.1). */
export const ACCESS_TOKEN_TYPE = 'at+jwt'

/** The audience (`aud` claim) of an access token. It stands for the HTTP API of any node in the cluster. */
export const ACCESS_TOKEN_AUDIENCE = 'p2p-core'

/** Default lifetime of an access token, in seconds. */
export const TOKEN_TTL_S_DEFAULT = 600

/** Maximum lifetime of an access token, in seconds. It is long enough to use the CLI or curl for a working day. */
export const TOKEN_TTL_S_MAX = 12 * 3600

/** The `role` claim of a member, whose grant is in the claim `member`. It is no user role, so it cannot be mistaken for one in the whole cluster. */
export const MEMBER_ROLE = 'member'
