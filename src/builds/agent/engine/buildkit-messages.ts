/* The fields that we use of control.proto and secrets.proto in BuildKit, wire.proto and stat.proto in fsutil, and health.proto in gRPC. */
import protobuf from 'protobufjs'

const { root } = protobuf.parse(`
  syntax = "proto3";
  message HealthCheckResponse { int32 status = 1; }
  message GetSecretRequest { string id = 1; }
  message GetSecretResponse { bytes data = 1; }
  message Packet { int32 type = 1; Stat stat = 2; uint32 id = 3; bytes data = 4; }
  message Stat { string path = 1; uint32 mode = 2; int64 size = 5; int64 modTime = 6; string linkname = 7; }
  message StatusResponse { repeated Vertex vertexes = 1; repeated VertexLog logs = 3; }
  message Vertex { string digest = 1; string name = 3; bool cached = 4; Timestamp started = 5; Timestamp completed = 6; }
  message VertexLog { string vertex = 1; bytes msg = 4; }
  message Timestamp {}
`)

interface Received {
  GetSecretRequest: { id: string }
  Packet: { type: number; id: number }
  StatusResponse: {
    vertexes: { digest: string; name: string; cached: boolean; started: object | null; completed: object | null }[]
    logs: { vertex: string; msg: Uint8Array }[]
  }
}

export function encodeMessage(
  type: 'HealthCheckResponse' | 'GetSecretResponse' | 'Packet',
  fields: object,
): Uint8Array {
  return root.lookupType(type).encode(fields).finish()
}

/** @throws {Error} if the message is malformed */
export function decodeMessage<Type extends keyof Received>(type: Type, bytes: Uint8Array): Received[Type] {
  return root.lookupType(type).decode(bytes) as unknown as Received[Type]
}
