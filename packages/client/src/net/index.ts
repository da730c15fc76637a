/** How all programs reach a host and whom they trust, where Node's defaults differ from Go's. */
export {};
