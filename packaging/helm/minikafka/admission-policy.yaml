# Makes the API server reject a lower number of controllers or brokers, whichever tool requests it. The chart checks
# that itself only in `helm install` and `helm upgrade`. This file is not a template, because it applies to all
# namespaces. A cluster administrator applies it once, on Kubernetes 1.30 or later.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: minikafka-scale-down
spec:
  matchConstraints:
    resourceRules:
      - {apiGroups: [apps], apiVersions: [v1], resources: [statefulsets], operations: [UPDATE]}
  matchConditions:
    - name: from-chart
      expression: "[oldObject, object].all(o, o.metadata.?annotations['minikafka/brokers'].hasValue())"
  variables:
    - name: isBroker
      expression: object.spec.selector.matchLabels.role == 'broker'
    # The number of brokers before and after the update. The controllers' StatefulSet has it in an annotation,
    # because a revision without brokers deletes their StatefulSet instead of updating it.
    - name: brokers
      expression: >-
        [oldObject, object].map(o,
          variables.isBroker ? int(o.spec.replicas) : int(o.metadata.annotations['minikafka/brokers']))
    # The decommissioned brokers among those that the update stops. Broker IDs start at 100.
    - name: decommissioned
      expression: >-
        object.metadata.?annotations['minikafka/decommissioned'].orValue('').split(',').filter(id,
          id != '' && int(id) >= 100 + variables.brokers[1] && int(id) < 100 + variables.brokers[0])
  validations:
    - expression: variables.isBroker || object.spec.replicas >= oldObject.spec.replicas
      message: "controllers.replicas cannot shrink, because the quorum could lose its majority"
    - expression: size(variables.decommissioned) >= variables.brokers[0] - variables.brokers[1]
      message: >-
        the update would stop brokers that may have replicas: run `minikafka broker decommission` for them,
        and add their IDs to brokers.decommissioned
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: minikafka-scale-down
spec:
  policyName: minikafka-scale-down
  validationActions: [Deny]
