import {
  type Answer,
  AUTHORITATIVE_ANSWER,
  decode,
  type DecodedPacket,
  DNSSEC_OK,
  encode,
  encodingLength,
  type OptAnswer,
  RECURSION_DESIRED,
  TRUNCATED_RESPONSE,
} from 'dns-packet'

/** Response codes that this server returns (RFC 1035 section 4.1.1). BADVERS requires EDNS (RFC 6891 section 6.1.3). */
export const RCODES = { NOERROR: 0, FORMERR: 1, NXDOMAIN: 3, NOTIMP: 4, REFUSED: 5, BADVERS: 16 } as const
export type Rcode = keyof typeof RCODES

/**
 * The question in a query. `type` and `class` are names such as `A` or `SRV`, or take the form `UNKNOWN_65` if the library has no name for the
 * value.
 */
export interface DnsQuestion {
  /** The name with the client's capitalisation and no trailing dot; `.` for the root. */
  name: string
  type: string
  class: string
}

export interface DnsQuery {
  readonly id: number
  readonly question: DnsQuestion
  /** The question as received. The response echoes it byte for byte, because resolvers randomise the case of the name as a nonce. */
  readonly questionBytes: Buffer
  readonly isRecursionDesired: boolean
  /** Undefined for a client without EDNS. */
  readonly edns: { version: number; udpBytesMax: number; isDnssecOk: boolean } | undefined
}

/** The complete response to a question, before truncation. */
export interface Resolution {
  rcode: Rcode
  /** Whether the question is about this server's own zone. */
  isAuthoritative: boolean
  answers: Answer[]
  authorities: Answer[]
  additionals: Answer[]
}

/** Builds a response that has only a response code. */
export function refusal(rcode: Rcode): Resolution {
  return { rcode, isAuthoritative: false, answers: [], authorities: [], additionals: [] }
}

/**
 * The result of parsing a message. `refusalResponse` means that the question is unreadable, so the response has only a response code. `dropped` means
 * that no response is sent.
 */
export type ReceivedMessage =
  { kind: 'query'; query: DnsQuery } | { kind: 'refused'; rcode: Rcode; reply: Buffer } | { kind: 'dropped' }

/** Maximum length of a query. Even a query that is padded and uses every extension is shorter than this (RFC 8467 pads to 128 bytes). */
export const QUERY_BYTES_MAX = 1_232
/** Size that every client accepts over UDP (RFC 1035 section 4.2.1). */
export const UDP_BYTES_MIN = 512
/** Maximum UDP response size, even if the client allows more. This size avoids fragmentation on any path (DNS flag day 2020). */
export const UDP_BYTES_MAX = 1_232
/** Limited by the two-byte length prefix of a TCP message. */
export const TCP_BYTES_MAX = 65_535

const HEADER_BYTES = 12
const RESPONSE = 0x80_00
const OPCODE_MASK = 0x78_00
/** Maximum number of additional records in a query: EDNS and a signature (TSIG). */
const ADDITIONALS_MAX = 2
/** Size of a response's OPT record: root name, type, size, flags and no options (RFC 6891 section 6.1.2). */
const OPT_BYTES = 11

const DROPPED: ReceivedMessage = { kind: 'dropped' }

/** Parses an untrusted message. Checks the size and header first, then hands the rest to the library. Never throws. */
export function readQuery(packet: Buffer): ReceivedMessage {
  if (packet.length < HEADER_BYTES || packet.length > QUERY_BYTES_MAX) return DROPPED
  const flags = packet.readUInt16BE(2)
  // Never reply to a response, or two servers could loop forever.
  if ((flags & RESPONSE) !== 0) return DROPPED
  if ((flags & OPCODE_MASK) !== 0) return refusalResponse(packet, 'NOTIMP')
  const [questions, answers, authorities, additionals] = [4, 6, 8, 10].map((offset) => packet.readUInt16BE(offset))
  const isQuery = questions === 1 && answers === 0 && authorities === 0
  if (!isQuery || (additionals as number) > ADDITIONALS_MAX) return refusalResponse(packet, 'FORMERR')
  const decoded = decodeOrUndefined(packet)
  const question = decoded?.questions?.[0] as DnsQuestion | undefined
  if (!decoded || !question) return DROPPED
  const questionBytes = bytesOf(question, packet)
  const opts = (decoded.additionals ?? []).filter((record): record is OptAnswer => record.type === 'OPT')
  const [opt] = opts
  if (!questionBytes || opts.length > 1 || (opt && opt.name !== '.')) return refusalResponse(packet, 'FORMERR')
  return {
    kind: 'query',
    query: {
      id: packet.readUInt16BE(0),
      question,
      questionBytes,
      isRecursionDesired: decoded.flag_rd,
      edns: opt && { version: opt.ednsVersion, udpBytesMax: opt.udpPayloadSize, isDnssecOk: opt.flag_do },
    },
  }
}

function decodeOrUndefined(packet: Buffer): DecodedPacket | undefined {
  try {
    const decoded = decode(packet)
    // The library reads past the end of a record that claims to be longer than the message.
    return decode.bytes === packet.length ? decoded : undefined
  } catch {
    return undefined
  }
}

/**
 * Returns the raw bytes of the question. Returns undefined if decoding and re-encoding would change the name, which happens if it contains a
 * pointer, a dot inside a label, or invalid UTF-8. No such name exists in this zone, and a response could not echo it.
 */
function bytesOf({ name }: DnsQuestion, packet: Buffer): Buffer | undefined {
  const encoded = encode({ questions: [{ name, type: 'A' }] })
  const question = packet.subarray(HEADER_BYTES, encoded.length)
  const nameBytes = encoded.length - HEADER_BYTES - 4
  const isSame = question.subarray(0, nameBytes).equals(encoded.subarray(HEADER_BYTES, HEADER_BYTES + nameBytes))
  return isSame ? question : undefined
}

/** Builds a header-only response, for a question that could not be parsed. */
function refusalResponse(packet: Buffer, rcode: Rcode): ReceivedMessage {
  const reply = Buffer.alloc(HEADER_BYTES)
  packet.copy(reply, 0, 0, 2)
  const retained = packet.readUInt16BE(2) & (OPCODE_MASK | RECURSION_DESIRED)
  reply.writeUInt16BE(RESPONSE | retained | RCODES[rcode], 2)
  return { kind: 'refused', rcode, reply }
}

/**
 * Encodes a response, omitting records that do not fit. Additional records are optional and are omitted silently (RFC 2181 section 9).
 * Omitting any other record sets the truncation bit, so that the client retries over TCP.
 */
export function writeReply(
  query: DnsQuery,
  resolution: Resolution,
  bytesMax: number,
): { bytes: Buffer; isTruncated: boolean } {
  const overhead = HEADER_BYTES + query.questionBytes.length + (query.edns ? OPT_BYTES : 0)
  let available = bytesMax - overhead
  const fitting = (records: readonly Answer[]): Answer[] => {
    const taken: Answer[] = []
    for (const record of records) {
      const size = encodingLength({ answers: [record] }) - HEADER_BYTES
      if (size > available) return taken
      available -= size
      taken.push(record)
    }
    return taken
  }
  const answers = fitting(resolution.answers)
  const authorities = fitting(resolution.authorities)
  const isTruncated = answers.length < resolution.answers.length || authorities.length < resolution.authorities.length
  const additionals = isTruncated ? [] : fitting(resolution.additionals)
  const { rcode, isAuthoritative } = resolution
  return {
    bytes: assembleResponse(query, { rcode, isAuthoritative, answers, authorities, additionals }, isTruncated),
    isTruncated,
  }
}

/**
 * Encodes an empty, truncated response, which makes the client retry over TCP. It is no longer than the query, so it cannot be used for
 * amplification.
 */
export function writeTruncated(query: DnsQuery): Buffer {
  const nothing = { answers: [], authorities: [], additionals: [] }
  return assembleResponse(query, { rcode: 'NOERROR', isAuthoritative: true, ...nothing }, true)
}

function assembleResponse(query: DnsQuery, resolution: Resolution, isTruncated: boolean): Buffer {
  const rcode = RCODES[resolution.rcode]
  const message = encode({
    type: 'response',
    id: query.id,
    flags:
      (resolution.isAuthoritative ? AUTHORITATIVE_ANSWER : 0) |
      (isTruncated ? TRUNCATED_RESPONSE : 0) |
      (query.isRecursionDesired ? RECURSION_DESIRED : 0) |
      (rcode & 0xf),
    answers: resolution.answers,
    authorities: resolution.authorities,
    additionals: [...resolution.additionals, ...(query.edns ? [optRecord(rcode >> 4, query.edns.isDnssecOk)] : [])],
  })
  message.writeUInt16BE(1, 4)
  return Buffer.concat([message.subarray(0, HEADER_BYTES), query.questionBytes, message.subarray(HEADER_BYTES)])
}

/** Echoes the client's DO bit (RFC 3225 section 3), although this zone is unsigned. */
function optRecord(extendedRcode: number, isDnssecOk: boolean): OptAnswer {
  return {
    type: 'OPT',
    name: '.',
    udpPayloadSize: UDP_BYTES_MAX,
    extendedRcode,
    ednsVersion: 0,
    flags: isDnssecOk ? DNSSEC_OK : 0,
    flag_do: isDnssecOk,
    options: [],
  }
}
