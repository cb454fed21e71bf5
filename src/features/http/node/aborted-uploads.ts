/**
 * Keeps a client from repeating an upload that a task has broken off. HAProxy 2.6 sends no response if
 * it cannot write a request's body, and tells an HTTP/2 client that the request was not processed.
 * The client then repeats it at once, and these rules answer that repetition with the missing 502.
 * They cannot tell it from the repetition of an upload that the client has cancelled itself.
 */
import { abortedUploadMs, headerBufferBytes } from "./limits.ts";
import { has, set, when } from "./syntax.ts";

/** `gpc0` counts the uploads that have begun, and `gpc1` those that were answered. */
export const uploadTable: string = `binary len 32 size 20k expire ${abortedUploadMs} store gpc0,gpc1,conn_cur`;

export function refuseRepeatedUploads(): string[] {
  const isUpload = has("upload");
  return [
    ".if version_before(2.8)",
    // A smaller body is written at once. A request whose password was just checked has no free counter.
    when(
      "http-request set-var-fmt(txn.upload) %[var(txn.client)]|%HM|%[req.hdr(content-length)]|%[var(txn.host)]%[var(txn.uri)]",
      "{ fc_http_major eq 2 } { method POST PATCH }",
      `{ req.hdr_val(content-length) gt ${headerBufferBytes} } !${has("checked")}`,
    ),
    when("http-request track-sc1 var(txn.upload),sha2(256) table uploads", isUpload),
    // In this order, an upload that another thread begins or ends meanwhile never looks aborted.
    set("begun", "sc_get_gpc0(1)", isUpload),
    set("open", "sc_conn_cur(1)", isUpload),
    set("answered", "sc_get_gpc1(1)", isUpload),
    when(
      "http-request return status 502 default-errorfiles",
      isUpload,
      "{ var(txn.begun),sub(txn.answered),sub(txn.open) ge 0 }",
    ),
    when("http-request sc-inc-gpc0(1)", isUpload),
    when("http-after-response set-var(txn.count) sc_inc_gpc1(1)", isUpload),
    ".endif",
  ];
}
