package kafkatests;

import java.io.IOException;
import java.lang.reflect.Field;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.message.CreateAclsRequestData;
import org.apache.kafka.common.message.DeleteAclsRequestData;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.CreateAclsRequest;
import org.apache.kafka.common.requests.CreateAclsResponse;
import org.apache.kafka.common.requests.DeleteAclsRequest;
import org.apache.kafka.common.requests.DeleteAclsResponse;
import org.apache.kafka.common.security.authenticator.CredentialCache;
import org.apache.kafka.common.security.scram.ScramCredential;
import org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache;
import org.apache.kafka.metadata.authorizer.StandardAcl;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.Authorizer;

/**
 * Stand-ins with which tests create ACLs and wait for ACLs, SCRAM credentials and delegation tokens.
 * Authorizer.authorize has no stand-in: only the node decides whether a request is authorized.
 */
final class Credentials {
    static Optional<Plugin<Authorizer>> authorizerPlugin(Node node) {
        if (!NodeConfig.hasAuthorizer(node.config())) {
            return Optional.empty();
        }
        StandIn authorizer = new StandIn(Authorizer.class)
            .method("acls", args -> node.image().acls().acls().values().stream()
                .map(StandardAcl::toBinding)
                .filter(((AclBindingFilter) args[0])::matches)
                .toList())
            .method("createAcls", args -> createAcls(node, (List<?>) args[1]))
            .method("deleteAcls", args -> deleteAcls(node, (List<?>) args[1]));
        return Optional.of(Plugin.wrapInstance((Authorizer) authorizer.instance(), null, "authorizer.class.name"));
    }

    private static List<CompletableFuture<AclCreateResult>> createAcls(Node node, List<?> acls) throws Exception {
        CreateAclsRequestData request = new CreateAclsRequestData();
        acls.forEach(acl -> request.creations().add(CreateAclsRequest.aclCreation((AclBinding) acl)));
        try (Connection connection = node.connectToControllerAsSuperUser()) {
            CreateAclsResponse response = connection.send(new CreateAclsRequest.Builder(request).build());
            response.results().forEach(result -> Errors.forCode(result.errorCode()).maybeThrow());
            return acls.stream().map(acl -> CompletableFuture.completedFuture(AclCreateResult.SUCCESS)).toList();
        }
    }

    private static List<CompletableFuture<AclDeleteResult>> deleteAcls(Node node, List<?> filters) throws Exception {
        DeleteAclsRequestData request = new DeleteAclsRequestData();
        filters.forEach(filter -> request.filters().add(DeleteAclsRequest.deleteAclsFilter((AclBindingFilter) filter)));
        try (Connection connection = node.connectToControllerAsSuperUser()) {
            DeleteAclsResponse response = connection.send(new DeleteAclsRequest.Builder(request).build());
            List<CompletableFuture<AclDeleteResult>> results = new ArrayList<>();
            for (var result : response.filterResults()) {
                Errors.forCode(result.errorCode()).maybeThrow();
                results.add(CompletableFuture.completedFuture(new AclDeleteResult(result.matchingAcls().stream()
                    .map(acl -> new AclDeleteResult.AclBindingDeleteResult(DeleteAclsResponse.aclBinding(acl)))
                    .toList())));
            }
            return results;
        }
    }

    static CredentialProvider credentialProvider(Node node) throws ReflectiveOperationException {
        StandIn caches = new StandIn(CredentialCache.class).method("cache", mechanism ->
            new StandIn(CredentialCache.Cache.class)
                .method("get", user -> scramCredential(node, (String) mechanism[0], (String) user[0])));
        CredentialProvider provider = new CredentialProvider(List.of(), null);
        Field field = CredentialProvider.class.getField("credentialCache");
        field.setAccessible(true);
        field.set(provider, caches.instance());
        return provider;
    }

    private static ScramCredential scramCredential(Node node, String mechanism, String user) throws IOException {
        var mechanisms = node.image().scram().mechanisms();
        var users = mechanisms.getOrDefault(ScramMechanism.fromMechanismName(mechanism), Map.of());
        return users.containsKey(user) ? users.get(user).toCredential() : null;
    }

    static StandIn tokenCache(Node node) {
        return new StandIn(DelegationTokenCache.class).getter("tokens", () ->
            node.image().delegationTokens().tokens().values().stream().map(token -> token.tokenInformation()).toList());
    }
}
