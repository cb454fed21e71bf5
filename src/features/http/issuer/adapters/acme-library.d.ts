/** The request layer of acme-client, for which the package has no types. */
declare module "acme-client/src/http.js" {
  interface Response {
    readonly status: number;
    readonly headers: Readonly<Record<string, string | null>>;
    readonly data: unknown;
  }
  class HttpClient {
    maxBadNonceRetries: number;
    constructor(directoryUrl: string, accountKey: string);
    request(url: string, method: string, options?: { data?: unknown }): Promise<Response>;
    getDirectory(): Promise<Readonly<Record<string, unknown>>>;
    getResourceUrl(resource: string): Promise<string>;
    getNonce(): Promise<string>;
    signedRequest(
      url: string,
      payload: unknown,
      options: { kid: string | null },
    ): Promise<Response>;
  }
  export = HttpClient;
}
