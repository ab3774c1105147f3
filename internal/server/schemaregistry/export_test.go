package schemaregistry

// PublicRoutes returns the method and the path of each route of the REST API, such as "GET /subjects".
func PublicRoutes() (all []string) {
	for _, r := range routes() {
		if !r.isInternal {
			all = append(all, r.method+" "+r.path)
		}
	}
	return all
}
