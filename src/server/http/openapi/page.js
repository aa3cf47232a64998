// Starts Scalar without any feature that calls a server or takes a token.

/** Shows the OpenAPI document `content`, with its operations in the `order` of their ids. */
export function showReference(content, order) {
  const rank = ({ path, method }) => {
    const operation = content.paths[path][method];
    return order.indexOf(operation["x-same-as"] ?? operation.operationId);
  };
  globalThis.Scalar.createApiReference("#reference", {
    content,
    operationsSorter: (a, b) => rank(a) - rank(b),
    defaultHttpClient: { targetKey: "shell", clientKey: "curl" },
    // This copy has other tags than /openapi.json, to which the introduction links.
    documentDownloadType: "none",
    maxVisibleRequestBodyProperties: 100,
    agent: { disabled: true },
    mcp: { disabled: true },
    hideClientButton: true,
    hideTestRequestButton: true,
    persistAuth: false,
    showDeveloperTools: "never",
    telemetry: false,
    withDefaultFonts: false,
  });
}
